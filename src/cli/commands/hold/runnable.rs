//! Finds out whether a program can be started, before `hold` uses up a ticket for it.
//!
//! Only `exec` knows for certain, and it needs the new token. So this check refuses only what `exec` would refuse too.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use crate::output::exit::Failure;

/// Where `execvp` looks if `PATH` is not set. This is the list of musl, which includes those of glibc and macOS.
const DEFAULT_PATH: &str = "/usr/local/bin:/bin:/usr/bin";

/// Linux reads this much of a script to find its interpreter.
const FIRST_LINE_BYTES_MAX: u64 = 256;

/// Searches for the program as `execvp` does.
pub(super) fn check(program: &OsStr) -> Result<(), Failure> {
    let mut reason = io::Error::from(Errno::NOENT);
    for file in &candidates(program) {
        match check_file(file).and_then(|()| check_interpreter(file)) {
            Ok(()) => return Ok(()),
            Err(error) => reason = error,
        }
    }
    Err(Failure::cannot_run(program, &reason))
}

fn candidates(program: &OsStr) -> Vec<PathBuf> {
    if program.is_empty() || program.as_bytes().contains(&b'/') {
        return vec![program.into()];
    }
    let path = env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    let files = env::split_paths(&path).map(|directory| directory.join(program));
    files.filter(|file| file.exists()).collect()
}

fn check_file(file: &Path) -> io::Result<()> {
    // Other errors prove nothing: the sandbox of a container may forbid the call itself.
    let is_denied = accessat(CWD, file, Access::EXEC_OK, AtFlags::EACCESS) == Err(Errno::ACCESS);
    if !fs::metadata(file)?.is_file() || is_denied {
        return Err(Errno::ACCESS.into());
    }
    Ok(())
}

fn check_interpreter(file: &Path) -> io::Result<()> {
    let Some(interpreter) = interpreter(file) else {
        return Ok(());
    };
    check_file(&interpreter).map_err(|error| {
        // Escaping shows the carriage return of a script from Windows.
        let name = interpreter.to_string_lossy();
        let message = format!("its interpreter {}: {error}", name.escape_debug());
        io::Error::new(error.kind(), message)
    })
}

/// Returns the program after `#!`, if the file is a readable script.
fn interpreter(file: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    let mut reader = File::open(file).ok()?.take(FIRST_LINE_BYTES_MAX);
    reader.read_to_end(&mut start).ok()?;
    let end = start.iter().position(|byte| b"\n\0".contains(byte))?;
    let line = start[..end].strip_prefix(b"#!")?;
    let mut words = line.split(|byte| b" \t".contains(byte));
    let name = words.find(|word| !word.is_empty())?;
    Some(OsStr::from_bytes(name).into())
}
