//! `fencepost completions`: prints a completion script for a shell.

use crate::output::exit;
use std::io::{self, Write};

const AFTER_HELP: &str = "\
Examples:
  fencepost completions bash > ~/.local/share/bash-completion/completions/fencepost
  fencepost completions zsh  > ~/.zfunc/_fencepost      # with ~/.zfunc in $fpath
  fencepost completions fish > ~/.config/fish/completions/fencepost.fish";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Shell to generate the script for
    shell: clap_complete::Shell,
}

pub(crate) fn run(args: &Args, mut command: clap::Command) -> exit::CommandResult {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "fencepost", &mut script);
    io::stdout().lock().write_all(&script)?;
    Ok(())
}
