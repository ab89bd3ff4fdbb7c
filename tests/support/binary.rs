//! The `fencepost` binary under test.

use std::{env, ffi::OsStr, process::Command, sync::LazyLock};

use crate::scratch;

/// The path of the binary. Cargo builds it only for the tests and benchmarks of the root package.
pub fn path() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        // The variable is missing if a debugger or a shell starts the test.
        env::var("CARGO_BIN_EXE_fencepost")
            .unwrap_or_else(|_| format!("{}/fencepost", scratch::profile_dir().display()))
    });
    &PATH
}

/// The binary as a [`clean_command`].
pub fn fencepost(arguments: &[&str]) -> Command {
    let mut command = clean_command(path());
    command.args(arguments);
    command
}

/// A command without the `FENCEPOST_` variables of the test's own environment.
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("FENCEPOST_") {
            command.env_remove(name);
        }
    }
    command
}
