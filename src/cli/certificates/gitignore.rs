//! Keeps new secrets out of Git, with a `.gitignore` beside them. Their directory may become part of a repository later.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::Path;

use fencepost_core::input_file;

use crate::output::console;

/// The usual ends of the names of secrets. One pattern covers all such files.
const ENDS: [&str; 2] = ["-key.pem", ".token"];

/// Far more than any list of patterns that people maintain.
const BYTES_MAX: u64 = 16 << 20;

/// Adds a pattern for `secret` unless it is there. A failure is only a warning, because the secret works without it.
pub(crate) fn add(secret: &Path) {
    let name = secret.file_name().unwrap_or_default().to_string_lossy();
    let list = secret.with_file_name(".gitignore");
    if let Err(error) = append(&list, &pattern(&name)) {
        let (secret, list) = (secret.display(), list.display());
        let _ = console::warn([format!(
            "keep {secret} out of Git yourself, because {list} cannot be changed: {error}"
        )]);
    }
}

fn pattern(name: &str) -> String {
    if let Some(end) = ENDS.iter().find(|end| name.ends_with(**end)) {
        return format!("*{end}");
    }
    let escape = |c: char| match c {
        '*' | '?' | '[' | '\\' | ' ' => format!("\\{c}"),
        '\n' | '\r' => "?".to_owned(),
        _ => c.to_string(),
    };
    format!("/{}", String::from_iter(name.chars().map(escape)))
}

fn append(list: &Path, pattern: &str) -> io::Result<()> {
    let text = match list.symlink_metadata() {
        Ok(found) if found.is_file() => input_file::read(list, BYTES_MAX)?,
        // Git does not follow a symbolic link here.
        Ok(_) => return Err(io::Error::other("it is not a regular file")),
        Err(_) => Vec::new(),
    };
    let text = String::from_utf8_lossy(&text);
    if text.lines().any(|line| line == pattern) {
        return Ok(());
    }
    let has_open_line = !text.is_empty() && !text.ends_with('\n');
    let line = format!("{}{pattern}\n", if has_open_line { "\n" } else { "" });
    let mut file = OpenOptions::new().append(true).create(true).open(list)?;
    file.write_all(line.as_bytes())
}
