//! `fencepost demo`: shows with real processes why fencing tokens matter.
//!
//! The demo runs real nodes, pauses a real holder, writes to a real file with a guard, and kills nodes. It
//! checks each statement when it prints it. A failed check ends the demo with an error. At the end it removes
//! all processes and files, except those that `--keep` or a failed check preserves.
//!
//! Start with [`steps`], which has the story and prints it on the [`screen`]. The [`environment`] owns the [`nodes`] and the
//! [`holder_process`], in which [`holder`] runs. Each of these processes is a [`child`] that ends with the demo.

mod child;
mod environment;
mod holder;
mod holder_process;
mod nodes;
mod screen;
mod steps;

use std::time::Duration;

use clap::Subcommand;

use crate::os::stop_signals::StopSignals;
use crate::output::exit::{self, Failure};
use crate::text::duration;
use environment::Environment;
use screen::Screen;

const AFTER_HELP: &str = "\
The demo starts three nodes on free ports of 127.0.0.1, with data in a temporary directory, and removes \
everything at the end. It checks each of its statements, and exits with code 1 if a check fails.

Next: fencepost dev, which runs a local cluster";

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP, args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    /// Pause after each step, for reading; no pause if the output is not a terminal
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "3s")]
    reading: Duration,

    /// Keep the data and the logs of the nodes, and print their directory
    #[arg(long)]
    keep: bool,

    #[command(subcommand)]
    child: Option<ChildProcess>,
}

#[derive(Debug, Subcommand)]
enum ChildProcess {
    #[command(name = child::NAME, hide = true)]
    Child(child::Args),
    #[command(name = holder::NAME, hide = true)]
    Holder(holder::Args),
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    if let Some(ChildProcess::Child(child)) = &args.child {
        return child::run(child);
    }
    // A single thread: the kernel kills a child when the *thread* that started it ends.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    match &args.child {
        Some(ChildProcess::Holder(child)) => runtime.block_on(holder::run(child)),
        _ => runtime.block_on(run_demo(args)),
    }
}

async fn run_demo(args: &Args) -> exit::CommandResult {
    let mut stop = StopSignals::listen()?;
    let mut screen = Screen::new(args.reading);
    screen.headline(
        "fencepost demo: why fencing tokens matter, with real processes and real failures",
    )?;
    let mut env = Environment::create().await?;
    let (result, keep) = tokio::select! {
        result = steps::run(&mut screen, &mut env) => {
            // After a failure the files are kept for inspection. A closed output is not a failure.
            let failed = result.as_ref().is_err_and(|failure| !failure.is_silent());
            (result, args.keep || failed)
        }
        code = stop.recv() => (Err(Failure::silent(code)), args.keep),
    };
    let kept_directory = env.clean_up(keep).await;
    if let Err(failure) = result {
        return Err(match kept_directory {
            Ok(Some(kept_directory)) => failure.hint(format_args!(
                "the data and logs of the nodes are kept in {}",
                kept_directory.display()
            )),
            _ => failure,
        });
    }
    let (checks, seconds) = (screen.passed_checks(), screen.elapsed().as_secs_f64());
    screen.headline(format_args!(
        "\nAll {checks} checks passed in {seconds:.1} s."
    ))?;
    match kept_directory? {
        Some(kept_directory) => screen.explain(&format!(
            "The data and logs of the nodes are in {}.",
            kept_directory.display()
        ))?,
        None => screen.explain("All processes have ended, and their directory is deleted.")?,
    }
    screen.explain("Next: fencepost dev runs a local cluster.")?;
    Ok(())
}
