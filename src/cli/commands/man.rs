//! `fencepost man`: generates the manual pages from the same definitions as `--help`.

use crate::output::exit::{self, Failure, UNEXPECTED};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const AFTER_HELP: &str = "\
Examples:
  fencepost man | man -l -
  fencepost man --directory ~/.local/share/man/man1";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Write one page per command (fencepost.1, fencepost-acquire.1, ...) to this directory, which is created
    /// if missing
    #[arg(long, short, value_name = "DIRECTORY")]
    directory: Option<PathBuf>,
}

pub(crate) fn run(args: &Args, mut command: clap::Command) -> exit::CommandResult {
    command.build();
    let command = with_synopsis(command);
    let Some(directory) = &args.directory else {
        let mut page = Vec::new();
        clap_mangen::Man::new(command).render(&mut page)?;
        io::stdout().lock().write_all(&page)?;
        return Ok(());
    };
    write_pages(command, directory).map_err(|error| {
        let directory = directory.display();
        Failure::new(
            UNEXPECTED,
            format_args!("cannot write manual pages to {directory}: {error}"),
        )
    })
}

/// Makes the usage line of `--help` the synopsis of the page. The default synopsis lacks the `--` of `hold`.
fn with_synopsis(mut command: clap::Command) -> clap::Command {
    let usage = command.render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").trim().to_owned();
    command.override_usage(usage).mut_subcommands(with_synopsis)
}

fn write_pages(command: clap::Command, directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    clap_mangen::generate_to(command, directory)
}
