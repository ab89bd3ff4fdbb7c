//! Names the build that a benchmark measures.

use std::{ffi::OsStr, io, process::Command};

/// Returns what `fencepost --version` prints. In an optimized build, that includes the commit.
pub(crate) fn version(program: impl AsRef<OsStr>) -> io::Result<String> {
    let output = Command::new(program).arg("--version").output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
