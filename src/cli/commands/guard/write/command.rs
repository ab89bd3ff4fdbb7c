//! Runs the command, and passes its output on.
//!
//! The command gets a pipe instead of the temporary file. Otherwise it could ignore a full disk and succeed, and its
//! background processes could write after the rename.

use std::{
    ffi::OsString,
    io::Write as _,
    pin::pin,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{self, AsyncReadExt as _};
use tokio::process::{Child, ChildStdout, Command};

use crate::os::stop_signals::StopSignals;
use crate::output::console;
use crate::output::exit::{self, CommandResult, Failure, UNEXPECTED};

/// The capacity of a pipe on Linux.
const BUFFER_BYTES: usize = 64 << 10;
/// The exit code for SIGINT.
const CTRL_C: u8 = 130;
const NOTICE_AFTER: Duration = Duration::from_secs(2);
const NOTICE: &str = "fencepost: the command has ended; waiting for its background processes to close standard output";

/// Succeeds if the command has succeeded, `append` has taken all of its output, and no signal has interrupted it.
pub(super) async fn run(
    command: &[OsString],
    signals: &mut StopSignals,
    append: impl FnMut(&[u8]) -> CommandResult,
) -> CommandResult {
    let mut child = spawn(command)?;
    let mut output = child.stdout.take().expect("the output is piped");
    let result = tokio::select! {
        biased;
        code = signals.recv() => Err(interrupted(code)),
        result = collect(&mut child, &mut output, append) => result,
    };
    // The command has an id only until it has ended.
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
        // Ctrl-C has also reached the command, and SIGTERM would end its cleanup.
        if result
            .as_ref()
            .is_err_and(|failure| failure.code() != CTRL_C)
        {
            let _ = kill_process(pid, Signal::TERM);
        }
        // It may print while it cleans up.
        tokio::spawn(async move { io::copy(&mut output, &mut io::sink()).await });
        tokio::select! {
            _ = child.wait() => {}
            _ = signals.recv() => child.kill().await?,
        }
    }
    result
}

pub(super) fn interrupted(code: u8) -> Failure {
    Failure::new(code, "interrupted, so the file was not written")
}

fn spawn(command: &[OsString]) -> Result<Child, Failure> {
    let (program, arguments) = command.split_first().expect("clap requires a command");
    let mut command = Command::new(program);
    command.args(arguments).stdout(Stdio::piped());
    command
        .spawn()
        .map_err(|error| Failure::cannot_run(program, &error))
}

async fn collect(
    child: &mut Child,
    output: &mut ChildStdout,
    mut append: impl FnMut(&[u8]) -> CommandResult,
) -> CommandResult {
    let mut copy = pin!(async {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let count @ 1.. = output.read(&mut buffer).await? {
            append(&buffer[..count])?;
        }
        CommandResult::Ok(())
    });
    tokio::select! {
        copied = &mut copy => copied?,
        // After a failure, the rest of the output does not matter.
        status = child.wait() => {
            require_success(status?)?;
            if let Ok(copied) = tokio::time::timeout(NOTICE_AFTER, &mut copy).await {
                copied?;
            } else {
                let _ = writeln!(console::stderr(), "{NOTICE}");
                copy.await?;
            }
        }
    }
    let status = child.wait().await?;
    // After a signal to the process group, a command may exit with 0 and half its output. Let the runtime report the signal.
    tokio::task::yield_now().await;
    require_success(status)
}

fn require_success(status: ExitStatus) -> CommandResult {
    if status.success() {
        return Ok(());
    }
    let code = exit::code_of_command(status);
    let message = format!("the command failed ({status}), so the file was not written");
    Err(Failure::new(code.unwrap_or(UNEXPECTED), message))
}
