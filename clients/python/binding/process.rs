//! What belongs to one process.
//!
//! A forked child has copies of its parent's mutexes, perhaps locked for ever, and shares its parent's sockets. So it must
//! neither use nor drop the parent's values.

use std::sync::{Arc, OnceLock};
use std::{mem, panic, process};

use tokio::sync::watch;

use crate::inbox::Inbox;

/// A value that only the process which has created it can reach.
pub(crate) struct Local<T> {
    pid: u32,
    /// `None` only during the drop.
    value: Option<T>,
}

impl<T> Local<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            pid: process::id(),
            value: Some(value),
        }
    }

    /// Returns `None` in a forked child.
    pub(crate) fn get(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| self.pid == process::id())
    }
}

impl<T> Drop for Local<T> {
    #[expect(clippy::mem_forget, reason = "the value belongs to the parent")]
    fn drop(&mut self) {
        if self.get().is_none() {
            mem::forget(self.value.take());
        }
    }
}

/// What all clients of a process share.
pub(crate) struct Process {
    pid: u32,
    pub(crate) log: Arc<Inbox>,
    /// Changes with each panic.
    pub(crate) panics: watch::Sender<()>,
    /// Set only in a forked child, which so finds its own entry without a mutex.
    child: OnceLock<Box<Self>>,
}

impl Process {
    pub(crate) fn current() -> &'static Self {
        static FIRST: OnceLock<Box<Process>> = OnceLock::new();
        let (pid, mut entry) = (process::id(), &FIRST);
        loop {
            let process = entry.get_or_init(|| Self::new(pid));
            if process.pid == pid {
                return process;
            }
            entry = &process.child;
        }
    }

    fn new(pid: u32) -> Box<Self> {
        Box::new(Self {
            pid,
            log: Arc::default(),
            panics: watch::Sender::default(),
            child: OnceLock::new(),
        })
    }
}

/// Makes a panic stop all existing clients of the process. tokio would end only one task, on which any lease may depend.
///
/// The hook applies only to this module, which has its own copy of the standard library.
pub(crate) fn report_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        Process::current().panics.send_replace(());
        print(panic);
    }));
}
