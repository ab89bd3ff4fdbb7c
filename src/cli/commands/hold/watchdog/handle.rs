//! The watchdog, as `hold` sees it.

use std::{
    cell::{Cell, RefCell},
    ffi::OsString,
    io,
    os::unix::process::ExitStatusExt as _,
    process::ExitStatus,
    time::Duration,
};

use fencepost::{BootClock, BootInstant, Clock as _};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpid, kill_process, waitid};

use super::{JobReport, NAME, Order, channel::Channel};
use crate::commands::hold::locks::{self, Locks};
use crate::commands::hold::phase::{Event, Exit};
use crate::commands::hold::processes::{Daemons, JobProcesses, KILL_INTERVAL, KILL_TIMEOUT};
use crate::commands::hold::{helper, orphans, process_tree};

/// How much longer than its own limit the watchdog may take to report. Only one that a debugger has stopped takes longer.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

pub(in crate::commands::hold) struct Watchdog {
    pub(in crate::commands::hold) pid: Pid,
    /// The first process of the command. Its process group has the same id.
    pub(in crate::commands::hold) command: Pid,
    channel: Channel<Order, JobReport>,
    /// How often this process has ordered SIGCONT.
    continues: Cell<u64>,
    /// The time at which a watchdog that should have exited is killed.
    gives_up_at: Cell<Option<BootInstant>>,
    /// What [`take_over`](Self::take_over) must spare: the other children of this process, and perhaps daemons.
    inherited: RefCell<Vec<Pid>>,
    daemons: RefCell<Daemons>,
}

impl Watchdog {
    /// Starts the watchdog, and the process for `command` with the tokens of `locks` in its environment, and with the signals in
    /// `blocked` unblocked. The command does not run before [`begin`](Self::begin).
    pub(in crate::commands::hold) async fn start(
        command: &[OsString],
        locks: &Locks,
        blocked: &[Signal],
        deadline: BootInstant,
    ) -> io::Result<Self> {
        let inherited = orphans::has_children().then(|| process_tree::children(getpid()));
        orphans::adopt();
        let (channel, stdin) = Channel::open()?;
        channel.send(&Order::Start {
            command: command.to_vec(),
            unblock: blocked.iter().map(|signal| signal.as_raw()).collect(),
            deadline: deadline.since_boot(),
        });
        let mut helper = helper::command(&[NAME])?;
        locks.export(helper.stdin(stdin));
        let pid = Pid::from_child(&locks::spawn(&mut helper)?);
        // It has the other end of the channel, which must close when the watchdog ends.
        drop(helper);
        let started = match channel.recv().await {
            Some(JobReport::Started(started)) => started.map(Pid::from_raw),
            _ => Ok(None),
        };
        let command = started.map_err(io::Error::other)?;
        Ok(Self {
            pid,
            command: command.ok_or_else(has_ended)?,
            channel,
            continues: Cell::new(0),
            gives_up_at: Cell::new(None),
            inherited: RefCell::new(inherited.flatten().unwrap_or_default()),
            daemons: RefCell::new(Daemons::End),
        })
    }

    /// Lets the command run. Returns what has happened instead, if its process has not stopped itself.
    pub(in crate::commands::hold) async fn begin(&self) -> Option<Event> {
        loop {
            match self.recv().await {
                Event::Stopped(Signal::STOP) => {
                    self.signal(Signal::CONT);
                    return None;
                }
                Event::Stopped(_) => self.signal(Signal::CONT),
                event => return Some(event),
            }
        }
    }

    pub(in crate::commands::hold) fn set_deadline(&self, deadline: BootInstant) {
        self.channel.send(&Order::Deadline(deadline.since_boot()));
        self.note_inherited();
    }

    /// Signals the process group of the command.
    pub(in crate::commands::hold) fn signal(&self, signal: Signal) {
        self.continues
            .update(|count| count + u64::from(signal == Signal::CONT));
        self.channel.send(&Order::Signal(signal.as_raw()));
    }

    /// Asks for [`Event::Remaining`].
    pub(in crate::commands::hold) fn name_remaining(&self) {
        self.channel.send(&Order::Name);
    }

    pub(in crate::commands::hold) fn terminate_remaining(&self) {
        self.channel.send(&Order::TerminateRemaining);
    }

    pub(in crate::commands::hold) fn kill_job(&self) {
        self.channel.send(&Order::Kill);
        self.wake();
        self.give_up_after(KILL_TIMEOUT + REPORT_TIMEOUT);
    }

    /// Continues the watchdog if a signal has stopped it. Otherwise, this process would not learn of the command's exit.
    pub(in crate::commands::hold) fn wake(&self) {
        let _ = kill_process(self.pid, Signal::CONT);
    }

    /// Waits for the next news of the job. This is cancel safe.
    pub(in crate::commands::hold) async fn recv(&self) -> Event {
        loop {
            return match self.next_report().await {
                // The command has been continued since.
                Some(JobReport::Stopped { continues, .. }) if continues < self.continues.get() => {
                    continue;
                }
                Some(JobReport::Stopped { signal, .. }) => {
                    Event::Stopped(Signal::from_named_raw(signal).unwrap_or(Signal::STOP))
                }
                Some(JobReport::Overdue) => Event::Overdue,
                Some(JobReport::Exited {
                    status,
                    at,
                    was_told_to_end,
                    has_remaining,
                    daemons,
                }) => {
                    self.daemons.replace(daemons);
                    Event::Exited(Exit {
                        status: ExitStatus::from_raw(status),
                        at: BootInstant::from_boot(at),
                        was_told_to_end,
                        has_remaining,
                    })
                }
                Some(JobReport::Remaining(names)) => Event::Remaining(names),
                Some(JobReport::Ending { names, daemons }) => {
                    self.daemons.replace(daemons);
                    Event::EndingProcesses(names)
                }
                Some(JobReport::Gone) => Event::Gone,
                Some(JobReport::Survivors(names)) => Event::Survivors(names),
                Some(JobReport::Started(_)) | None => Event::WatchdogEnded,
            };
        }
    }

    /// Waits for the exit of the watchdog, after its last report, and reaps it.
    pub(in crate::commands::hold) async fn finish(&self) {
        self.give_up_after(REPORT_TIMEOUT);
        while self.next_report().await.is_some() {}
        self.wait_for_exit(WaitIdOptions::empty());
    }

    /// Kills the job after [`Event::WatchdogEnded`]. Its processes are now children of this one.
    pub(in crate::commands::hold) async fn take_over(&self) -> Event {
        let _ = kill_process(self.pid, Signal::KILL);
        // It stays a zombie until `finish`, so that no other process can get its id.
        self.wait_for_exit(WaitIdOptions::NOWAIT);
        let mut foreign = self.inherited.take();
        foreign.push(self.pid);
        let mut processes =
            JobProcesses::new(self.command, foreign, self.daemons.replace(Daemons::End));
        let start = BootClock.now();
        loop {
            processes.reap();
            if processes.is_gone() {
                return Event::Gone;
            }
            if BootClock.now().since(start) > KILL_TIMEOUT {
                return Event::Survivors(processes.names());
            }
            processes.kill();
            tokio::time::sleep(KILL_INTERVAL).await;
        }
    }

    async fn next_report(&self) -> Option<JobReport> {
        if let Some(time) = self.gives_up_at.get() {
            tokio::select! {
                biased;
                report = self.channel.recv() => return report,
                () = BootClock.sleep_until(time) => drop(kill_process(self.pid, Signal::KILL)),
            }
        }
        self.channel.recv().await
    }

    fn give_up_after(&self, time: Duration) {
        self.gives_up_at.set(Some(BootClock.now().plus(time)));
    }

    /// This blocks only for a moment, because the channel closes while the watchdog exits.
    fn wait_for_exit(&self, options: WaitIdOptions) {
        let options = options | WaitIdOptions::EXITED;
        let _ = rustix::io::retry_on_intr(|| waitid(WaitId::Pid(self.pid), options));
    }

    /// An inherited process can leave orphans to this one, and PID 1 gets all others. While the watchdog lives, none of them comes from the job.
    fn note_inherited(&self) {
        if self.inherited.borrow().is_empty() && !getpid().is_init() {
            return;
        }
        let look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if let Some(children) = process_tree::children(getpid())
            && matches!(waitid(WaitId::Pid(self.pid), look), Ok(None))
        {
            self.inherited.replace(children);
        }
    }
}

fn has_ended() -> io::Error {
    io::Error::other("the watchdog has ended")
}
