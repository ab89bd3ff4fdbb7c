//! The relay, a process in the group of the command that reports the signals which the terminal sends to this group.
//!
//! Without it, `hold` would learn only of signals that stop the first process of the command. It runs only on Linux,
//! where it can tell these signals from those that `hold` forwards, and from those that the command sends to its own
//! group, as `timeout` and `kill 0` do.

use std::{
    fs::File,
    io::{self, Write as _, stdout},
    os::fd::AsFd as _,
    process::Stdio,
};

use rustix::process::{Pid, Signal, kill_current_process_group, kill_process};
use tokio::{
    io::AsyncReadExt as _,
    process::{Child, ChildStdout, Command},
};

use super::blocked_signals::{self, Sender, SignalReader};
use super::helper;
use super::signals::TERMINATING;
use super::watchdog::Watchdog;
use crate::os::parent_death;
use crate::output::exit;
use crate::session::outer_hold::HOLD_VARIABLE;

pub(super) const NAME: &str = "relay";

const REPORTED: [Signal; 6] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TTIN,
    Signal::TTOU,
    Signal::WINCH,
];
/// Says that the previous signal of the same sender came from the terminal. Other processes ignore it by default. Its
/// number is above those of SIGHUP, SIGINT and SIGQUIT, so that these are read first.
const CONFIRM: Signal = Signal::URG;
/// Ends the relay. Its number is higher still.
const END: Signal = Signal::VTALARM;
const READY: u8 = 0;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The process that started this one.
    #[arg(long)]
    parent: u32,
    /// The process that forwards signals for the parent.
    #[arg(long)]
    watchdog: u32,
}

/// Writes one byte for each signal, its number.
pub(super) fn run(args: &Args) -> exit::CommandResult {
    parent_death::kill_with_parent(args.parent)?;
    blocked_signals::block_all()?;
    let reader = SignalReader::new(&[&REPORTED[..], &[CONFIRM, END]].concat())?;
    let mut output = File::from(stdout().as_fd().try_clone_to_owned()?);
    output.write_all(&[READY])?;
    let mut unconfirmed = None;
    loop {
        let (signal, sender) = reader.read()?;
        if (signal, sender) == (END, Sender::Process(args.parent)) {
            return Ok(());
        }
        let reported = if sender == Sender::Process(args.watchdog) {
            None
        } else if signal == CONFIRM {
            let confirmed = unconfirmed.take_if(|(_, earlier)| *earlier == sender);
            confirmed.map(|(signal, _)| signal)
        } else if TERMINATING.contains(&signal) && sender != Sender::Terminal {
            unconfirmed = Some((signal, sender));
            None
        } else {
            Some(signal).filter(|signal| *signal != END)
        };
        if let Some(signal) = reported {
            output.write_all(&[u8::try_from(signal.as_raw()).unwrap_or(READY)])?;
        }
    }
}

/// Sends a signal of the terminal to the group of this process, so that an outer `hold` passes it on as well.
pub(super) fn pass_to_own_group(signal: Signal) {
    let _ = kill_current_process_group(signal);
    if TERMINATING.contains(&signal) && std::env::var_os(HOLD_VARIABLE).is_some() {
        let _ = kill_current_process_group(CONFIRM);
    }
}

/// The relay, as a child process of `hold`.
pub(super) struct Relay {
    process: Child,
    output: ChildStdout,
}

impl Relay {
    /// Starts the relay in the group of the command, and waits until it receives signals.
    pub(super) async fn start(watchdog: &Watchdog) -> io::Result<Self> {
        let parent = std::process::id().to_string();
        let forwarder = watchdog.pid.as_raw_pid().to_string();
        let arguments = [NAME, "--parent", &parent, "--watchdog", &forwarder];
        let mut process = Command::from(helper::command(&arguments)?)
            .process_group(watchdog.command.as_raw_pid())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let output = process.stdout.take();
        let mut output = output.ok_or_else(|| io::Error::other("the relay has no output"))?;
        output.read_u8().await?;
        Ok(Self { process, output })
    }

    pub(super) fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.process.id()?.cast_signed())
    }

    /// Waits for the next signal. Returns `None` when the relay has exited. This is cancel safe.
    pub(super) async fn recv(&mut self) -> Option<Signal> {
        let Ok(number) = self.output.read_u8().await else {
            let _ = self.process.wait().await;
            return None;
        };
        Signal::from_named_raw(number.into())
    }

    /// Asks the relay to exit after it has reported the signals so far.
    pub(super) fn end(&self) {
        if let Some(pid) = self.pid() {
            let _ = kill_process(pid, END);
            // SIGSTOP to the group has stopped it too.
            let _ = kill_process(pid, Signal::CONT);
        }
    }
}
