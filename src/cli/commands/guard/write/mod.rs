//! `fencepost guard write`: replaces a file with the output of a command, unless the token is stale.
//!
//! [`token`] finds the token, `input` refuses outdated input on Linux, [`command`] runs the command, and [`Replacement`] keeps the
//! file and its mark.

mod command;
#[cfg(target_os = "linux")]
mod input;
mod token;

use std::{ffi::OsString, io::ErrorKind, path::Path, path::PathBuf};

use fencepost_core::{guard::Refusal, sequencer::Sequencer};
use fencepost_guards::file::FileError;
use fencepost_guards::file::plain::{ReplaceError, Replacement};

use crate::os::stop_signals::StopSignals;
use crate::output::exit::{
    self, Failure, REFUSED, UNAVAILABLE, UNEXPECTED, UNKNOWN_OUTCOME, USAGE,
};
use crate::session::caller;
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it under `fencepost hold`, which provides the token. It raises the file's mark, and then runs the command, \
which may read the old file. If the command succeeds and no newer holder has begun to write, the command's \
standard output replaces the file in one atomic step. The file keeps its mode.

Let the command open the old file. With `< FILE`, the shell opens it before the lock is held. On Linux, the \
write is refused if the command reads a version that another holder has replaced since then. A pipe from the file is \
not noticed, and can lose an update.

The mark is in .FILE.fencepost-mark, and ties the file to one resource and one issuer. An older copy of it admits \
stale writers, so add .*.fencepost-* to .gitignore. This is for the processes of one machine, not for network \
file systems. docs/guards/files.md has more.

A file fences only one side of a shared lock. If only exclusive holders write it, pass \
`--resource NAME/exclusive`. Shared holders need an ordinary lock for the file.

Exit codes: 0 replaced, and on disk; 5 replaced, but perhaps not on disk. Not replaced: 1 unexpected error; 2 \
usage; 3 refused; 4 the file stayed locked for 10 s; 126 or 127 the command cannot be run. If the command fails, \
the file is not replaced, and the exit code is the command's, which can equal one of these.

Examples:
  fencepost hold report -- fencepost guard write report.txt -- ./make-report
  fencepost hold names -- fencepost guard write names.txt -- sort -u names.txt new-names.txt")]
pub(crate) struct Args {
    /// File to create or replace
    file: PathBuf,
    #[command(flatten)]
    token: token::TokenArgs,
    /// Command that prints the new content, and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let sequencer = args.token.sequencer()?;
    let explain = |error| explain(&error, &args.file, &sequencer);
    caller::runtime()?.block_on(async {
        let begun = Replacement::begin(&args.file, &sequencer).await;
        let mut replacement = begun.map_err(explain)?;
        #[cfg(target_os = "linux")]
        let inputs = input::ReplacedInputs::watch(replacement.path());
        let append = |bytes: &[u8]| replacement.append(bytes).map_err(explain);
        let mut signals = StopSignals::listen()?;
        command::run(&args.command, &mut signals, append).await?;
        #[cfg(target_os = "linux")]
        inputs.refuse_if_read(&args.file)?;
        // A commit waits only for the file's lock, before it replaces anything.
        tokio::select! {
            biased;
            code = signals.recv() => Err(command::interrupted(code)),
            committed = replacement.commit() => committed.map_err(explain),
        }
    })
}

fn explain(error: &ReplaceError, file: &Path, sequencer: &Sequencer) -> Failure {
    let file = file.display();
    let failure = |code| Failure::new(code, format!("{file} was not written: {error}"));
    match error {
        ReplaceError::Refused(Refusal::Stale { required, .. }) => {
            let (token, resource) = (sequencer.token, quote(sequencer.resource.as_str()));
            let message = format!("token {token} is stale for {resource}: {required} is required");
            let hint = format!("A newer holder has used {file}. Stop, and acquire the lock again.");
            Failure::new(REFUSED, message).hint(hint)
        }
        ReplaceError::Refused(_) => {
            failure(REFUSED)
                .hint("All writers of a file must hold the same lock.")
                .hint("To change the lock, end all writers, and delete the hidden .fencepost-mark beside the file.")
        }
        ReplaceError::Superseded => failure(REFUSED).hint("Run one write of a file at a time."),
        ReplaceError::Changed => failure(REFUSED)
            .hint("The command must print the new content, and not write the file itself."),
        ReplaceError::Unfit(_) => failure(USAGE),
        ReplaceError::File(FileError::Busy { path }) => failure(UNAVAILABLE).hint(format_args!(
            "`fuser {}` shows the process. Continue it or end it, but do not delete this file.",
            quote(&path.to_string_lossy())
        )),
        ReplaceError::File(FileError::Damaged { .. }) => failure(UNEXPECTED)
            .hint("End all writers of the file, also paused ones. Then delete the mark."),
        ReplaceError::File(FileError::Io { source, .. })
            if source.kind() == ErrorKind::PermissionDenied =>
        {
            failure(UNEXPECTED).hint(
                "Each writer must be able to write the directory. For several users, give it and the file \
                 a group that has them all, and run `chmod g+rw` on both.",
            )
        }
        ReplaceError::NotDurable(_) => {
            let message = format!("{file} was replaced, but a power cut may undo that: {error}");
            Failure::new(UNKNOWN_OUTCOME, message)
        }
        _ => failure(UNEXPECTED),
    }
}
