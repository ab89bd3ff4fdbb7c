//! Starts the other processes of `hold`. Each is this program, with a hidden first argument.

use std::{env, io, os::unix::process::CommandExt as _, process::Command};

/// The first argument of a helper.
pub(super) const HELPER: &str = "hold-helper";

/// Prepares a helper, in its own process group.
pub(super) fn command(arguments: &[&str]) -> io::Result<Command> {
    let program = match cfg!(target_os = "linux") {
        // This path works even after an upgrade has replaced the file.
        true => "/proc/self/exe".into(),
        false => env::current_exe()?,
    };
    let mut command = Command::new(program);
    command
        .arg0("fencepost")
        .arg(HELPER)
        .args(arguments)
        .process_group(0);
    Ok(command)
}
