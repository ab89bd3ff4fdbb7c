//! Applies changes of files at run time: certificates, access tokens, and the access file of a node. For the crates of fencepost only.
//!
//! A thread reads the files at an interval and compares their contents, because notifications miss the files that
//! Kubernetes mounts. A change may be only half written, so it counts once two reads in a row have the same result. If it
//! cannot be used, the old contents stay in use. The thread then tries again after each read: a certificate, for example,
//! may be valid later.

use std::{convert::Infallible, io, sync::mpsc, thread, time::Duration};

/// Files, and what is made from them.
pub trait Reload: Send + 'static {
    /// What the files contain.
    type Contents: Clone + PartialEq + Send;
    /// Why they cannot be read or used.
    type Error: PartialEq;

    /// Reads the files. It must refuse pipes: waiting for one would stop all further reads.
    fn read(&mut self) -> Result<Self::Contents, Self::Error>;

    /// Starts to use changed contents.
    fn apply(&mut self, contents: &Self::Contents) -> Result<(), Self::Error>;

    /// Says whether the files are in use, after each read that confirms the previous one. `is_new` is true for the first
    /// report after a change.
    fn report(&mut self, result: Result<(), Self::Error>, is_new: bool);

    /// Called at the start, and then once per interval.
    fn tick(&mut self) {}
}

/// The thread that reloads files. Dropping this ends it, without waiting for a read that hangs.
#[must_use]
pub struct Reloader {
    _stop: mpsc::Sender<Infallible>,
}

impl Reloader {
    /// Starts a thread with this name. `used` has the contents that are in use now.
    ///
    /// # Errors
    ///
    /// The system cannot start a thread.
    pub fn start<F: Reload>(
        name: &str,
        interval: Duration,
        mut files: F,
        used: F::Contents,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let wait = move || stopped.recv_timeout(interval) == Err(mpsc::RecvTimeoutError::Timeout);
        let thread = thread::Builder::new().name(name.to_owned());
        thread.spawn(move || run(&mut files, used, wait))?;
        Ok(Self { _stop: stop })
    }
}

/// Reads the files after each `wait`, until that returns `false`.
fn run<F: Reload>(files: &mut F, mut used: F::Contents, mut wait: impl FnMut() -> bool) {
    let mut last = Ok(used.clone());
    let mut is_new = false;
    loop {
        files.tick();
        if !wait() {
            return;
        }
        let read = files.read();
        if read != last {
            last = read;
            is_new = true;
            continue;
        }
        let result = read.and_then(|contents| {
            if contents != used {
                files.apply(&contents)?;
                used = contents;
            }
            Ok(())
        });
        files.report(result, std::mem::take(&mut is_new));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is one read. `?` cannot be read, and `!` cannot be used.
    struct Script {
        reads: std::str::Chars<'static>,
        events: Vec<String>,
    }

    impl Reload for Script {
        type Contents = char;
        type Error = ();

        fn read(&mut self) -> Result<char, ()> {
            self.reads.next().filter(|read| *read != '?').ok_or(())
        }

        fn apply(&mut self, contents: &char) -> Result<(), ()> {
            self.events.push(format!("apply {contents}"));
            if *contents == '!' { Err(()) } else { Ok(()) }
        }

        fn report(&mut self, result: Result<(), ()>, is_new: bool) {
            let age = if is_new { "now" } else { "still" };
            let state = if result.is_ok() { "ok" } else { "failed" };
            self.events.push(format!("{age} {state}"));
        }
    }

    /// Returns what happens if `a` is in use at first.
    fn events(reads: &'static str) -> String {
        let mut script = Script {
            reads: reads.chars(),
            events: Vec::new(),
        };
        let mut waits = reads.chars();
        run(&mut script, 'a', || waits.next().is_some());
        script.events.join(", ")
    }

    #[test]
    fn a_change_is_applied_once_after_two_equal_reads() {
        assert_eq!(events("b?!b"), "");
        assert_eq!(events("bccc"), "apply c, now ok, still ok");
        assert_eq!(events("bbaa"), "apply b, now ok, apply a, now ok");
    }

    #[test]
    fn unusable_contents_are_tried_again() {
        assert_eq!(events("!!!"), "apply !, now failed, apply !, still failed");
    }

    #[test]
    fn a_failure_ends_when_the_old_contents_return() {
        assert_eq!(events("??aa"), "now failed, now ok");
        assert_eq!(events("!!aa"), "apply !, now failed, now ok");
    }
}
