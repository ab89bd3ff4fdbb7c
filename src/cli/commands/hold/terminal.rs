//! The controlling terminal. Only one process group, the foreground group, may read from it.

use std::{
    cell::OnceCell,
    io::{IsTerminal as _, stderr, stdin, stdout},
    os::fd::{AsFd as _, OwnedFd},
};

use nix::unistd::getpgrp;
use rustix::{
    fs::{FileType, Mode, OFlags, fstat, open},
    process::{Pid, Signal, getpid},
    termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp},
};

use crate::os::ignored_signals::is_ignored;

pub(super) struct Terminal {
    device: OwnedFd,
    /// The process group of `hold`.
    pub(super) job: Pid,
    /// The modes, such as the echo, from when the command first got the terminal.
    modes: OnceCell<Option<Termios>>,
}

impl Terminal {
    /// Opens the terminal of this process, if it has one, wherever its standard streams lead.
    pub(super) fn open() -> Option<Self> {
        // 0 if the leader of the group is outside of this container.
        let job = Pid::from_raw(getpgrp().as_raw())?;
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOCTTY | OFlags::NONBLOCK;
        let device = match open("/dev/tty", flags, Mode::empty()) {
            Ok(device) => device,
            // A chroot may lack this file.
            Err(_) => stdin().as_fd().try_clone_to_owned().ok()?,
        };
        let terminal = Self {
            device,
            job,
            modes: OnceCell::new(),
        };
        terminal.foreground().map(|_| terminal)
    }

    /// The foreground group; `None` after a hangup.
    pub(super) fn foreground(&self) -> Option<Pid> {
        tcgetpgrp(&self.device).ok()
    }

    /// Whether the command should get the terminal before it asks for it.
    pub(super) fn is_for_command(&self) -> bool {
        // Such a command cannot ask: its read fails. Interactive shells start `$(...)` like this.
        if is_ignored(Signal::TTIN) {
            return true;
        }
        let has_pipe = [fstat(stdin()), fstat(stdout()), fstat(stderr())]
            .into_iter()
            .flatten()
            .map(|stat| FileType::from_raw_mode(stat.st_mode))
            .any(|kind| matches!(kind, FileType::Fifo | FileType::Socket));
        // The background jobs of scripts and of `xargs` share their group, and have another input.
        !has_pipe && (stdin().is_terminal() || self.job == getpid())
    }

    /// Puts the group of the `command` in the foreground if that of `hold` is there.
    pub(super) fn give_to(&self, command: Pid) {
        let modes = tcgetattr(&self.device).ok();
        if self.transfer(self.job, command) {
            self.modes.get_or_init(|| modes);
        }
    }

    /// Undoes the modes that the command has set, as a shell does after a signal has ended its job.
    pub(super) fn restore_modes(&self) {
        if let Some(Some(modes)) = self.modes.get() {
            let _ = tcsetattr(&self.device, OptionalActions::Now, modes);
        }
    }

    /// Puts `to` in the foreground if `from` is there, and returns whether it did. SIGTTOU must be blocked or ignored,
    /// or the kernel stops a caller in the background.
    pub(super) fn transfer(&self, from: Pid, to: Pid) -> bool {
        self.foreground() == Some(from) && tcsetpgrp(&self.device, to).is_ok()
    }
}
