//! Text for people on standard output and standard error.
//!
//! Names of resources and holders, reasons and errors come from other machines. They may contain control
//! characters, which a terminal executes, and direction marks, which make a line read differently.
//! [`Console`] replaces such characters with escapes. JSON output is not changed.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};

use super::OutputFormat;

/// Standard output or standard error, with unsafe characters escaped.
#[derive(Debug)]
pub(crate) struct Console<W> {
    out: W,
    /// The output is for programs and is written unchanged.
    is_json: bool,
}

/// Standard output for results in the format `output`.
pub(crate) fn stdout(output: OutputFormat) -> Console<io::StdoutLock<'static>> {
    Console {
        out: io::stdout().lock(),
        is_json: output == OutputFormat::Json,
    }
}

pub(crate) fn stderr() -> Console<io::StderrLock<'static>> {
    Console {
        out: io::stderr().lock(),
        is_json: false,
    }
}

/// Whether a person can see a question on standard error, and answer it.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Prints progress messages on standard error, but not the same one twice in a row.
#[derive(Debug, Default)]
pub(crate) struct ProgressLine(String);

impl ProgressLine {
    pub(crate) fn show(&mut self, line: String) {
        if line != self.0 {
            // A command also works without progress messages.
            let _ = writeln!(stderr(), "{line}");
            self.0 = line;
        }
    }
}

impl<W: Write> Console<W> {
    pub(crate) fn buffered(self) -> Console<io::BufWriter<W>> {
        Console {
            out: io::BufWriter::new(self.out),
            is_json: self.is_json,
        }
    }
}

impl<W: Write> Write for Console<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_json {
            return self.out.write(bytes);
        }
        // Formatting macros write whole strings, so no character is split.
        let text = String::from_utf8_lossy(bytes);
        self.out.write_all(escape(&text).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Replaces unsafe characters with escapes such as `\u{1b}`.
fn escape(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut written = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match is_unsafe(character) {
            true => written.extend(character.escape_unicode()),
            false => written.push(character),
        }
    }
    Cow::Owned(written)
}

/// Replaces unsafe characters in a line of JSON with its escapes, such as `\u202e`. A [`Console`] then leaves it valid.
pub(crate) fn escape_json(line: &str) -> String {
    let escape = |character: char| match is_unsafe(character) {
        true => format!("\\u{:04x}", u32::from(character)),
        false => character.to_string(),
    };
    line.chars().map(escape).collect()
}

fn is_unsafe(character: char) -> bool {
    match character {
        '\n' | '\t' => false,
        // Direction marks, embeddings, overrides and isolates, and the line and paragraph separators.
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            true
        }
        _ => character.is_control(),
    }
}

/// Prints each warning on standard error.
pub(crate) fn warn(warnings: impl IntoIterator<Item = String>) -> io::Result<()> {
    let mut warnings = warnings.into_iter();
    warnings.try_for_each(|warning| writeln!(stderr(), "fencepost: warning: {warning}"))
}

/// Formats a count with its noun: `1 node`, `3 nodes`.
pub(crate) fn pluralize(count: impl TryInto<usize>, noun: &str) -> String {
    match count.try_into().unwrap_or(usize::MAX) {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(is_json: bool) -> String {
        let mut out = Vec::new();
        let mut console = Console {
            out: &mut out,
            is_json,
        };
        let holder = "\u{1b}]0;owned\u{7}ann\u{e9} \u{202e}drow\u{9b}2J";
        writeln!(console, "held by {holder}\tfor 5s").unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn unsafe_characters_are_escaped_for_people() {
        assert_eq!(
            written(false),
            "held by \\u{1b}]0;owned\\u{7}ann\u{e9} \\u{202e}drow\\u{9b}2J\tfor 5s\n"
        );
    }

    #[test]
    fn json_is_not_changed() {
        assert!(written(true).contains("\u{1b}]0;owned\u{7}ann\u{e9} \u{202e}drow\u{9b}2J"));
    }

    #[test]
    fn escaped_json_keeps_its_value_on_a_console() {
        let name = "\u{5d0}\u{200f} \\\u{2028}\u{202e}";
        let line = escape_json(&serde_json::to_string(name).unwrap());
        assert_eq!(escape(&line), line);
        assert_eq!(serde_json::from_str::<String>(&line).unwrap(), name);
    }

    #[test]
    fn one_is_singular() {
        let nodes = [0, 1, 2].map(|count| super::pluralize(count, "node"));
        assert_eq!(nodes, ["0 nodes", "1 node", "2 nodes"]);
    }
}
