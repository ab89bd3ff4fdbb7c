//! Combines the warnings that one outage causes for thousands of leases or calls.
//!
//! The first warning of a cause is logged at once. Further ones are counted, and logged as one line in each [`INTERVAL`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);

/// How many names a combined line has.
const NAMES_MAX: usize = 10;

/// Logs a line about the given subject, which is one name, or a count with several names.
pub(super) type Line = Box<dyn FnOnce(&str) + Send>;

/// The warnings of one cause since its last line.
#[derive(Default)]
struct Counted {
    count: usize,
    names: Vec<String>,
    last: Option<Line>,
}

impl Counted {
    /// Returns the combined line, and starts counting again.
    fn take(&mut self) -> Option<impl FnOnce() + Send + use<>> {
        let Self { count, names, last } = std::mem::take(self);
        let line = last?;
        Some(move || line(&format!("{count} more ({})", names.join(", "))))
    }
}

/// Has an entry for each cause whose warnings are being counted.
#[derive(Default)]
pub(super) struct Repeats(Mutex<BTreeMap<&'static str, Counted>>);

impl Repeats {
    /// Counts a warning about `name`, or returns its line if the caller must log it.
    pub(super) fn count(
        self: &Arc<Self>,
        cause: &'static str,
        name: &str,
        line: Line,
    ) -> Option<Line> {
        let mut causes = self.causes();
        let Some(counted) = causes.get_mut(cause) else {
            // A task would not do, because the warnings may be about the end of its runtime.
            let repeats = Arc::downgrade(self);
            let thread = thread::Builder::new().name("fencepost-log".to_owned());
            if thread.spawn(move || report(&repeats, cause)).is_ok() {
                causes.insert(cause, Counted::default());
            }
            return Some(line);
        };
        counted.count += 1;
        let replaced = counted.last.replace(line);
        if counted.names.len() < NAMES_MAX && !counted.names.iter().any(|known| known == name) {
            counted.names.push(name.to_owned());
        }
        // A line has a span, whose end may call the subscriber.
        drop(causes);
        drop(replaced);
        None
    }

    /// Returns the combined lines before they are due.
    pub(super) fn take_all(&self) -> Vec<impl FnOnce() + Send + use<>> {
        let mut causes = self.causes();
        causes.values_mut().filter_map(Counted::take).collect()
    }

    /// Returns the combined line of `cause`. If there is none, the next warning is logged at once.
    fn end_interval(&self, cause: &str) -> Option<impl FnOnce() + use<>> {
        let mut causes = self.causes();
        let line = causes.get_mut(cause)?.take();
        if line.is_none() {
            causes.remove(cause);
        }
        line
    }

    fn causes(&self) -> MutexGuard<'_, BTreeMap<&'static str, Counted>> {
        // No subscriber runs under the lock, and each change is complete.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Logs the combined lines of `cause`, until an interval has none or the client is gone.
#[expect(clippy::disallowed_methods, reason = "this thread does nothing else")]
fn report(repeats: &Weak<Repeats>, cause: &str) {
    loop {
        thread::sleep(INTERVAL);
        match repeats.upgrade().and_then(|it| it.end_interval(cause)) {
            Some(line) => line(),
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_cause_has_one_line_at_once_and_one_for_the_rest_of_each_interval() {
        let repeats = Arc::<Repeats>::default();
        let (sender, logged) = mpsc::channel();
        let warn = |cause: &'static str, name: usize| {
            let (sender, name) = (sender.clone(), name.to_string());
            let line = move |subject: &str| sender.send(format!("{cause}: {subject}")).unwrap();
            if let Some(line) = repeats.count(cause, &name, Box::new(line)) {
                line(&name);
            }
        };
        (0..200).for_each(|name| warn("outage", name));
        warn("denied", 7);
        repeats.end_interval("outage").unwrap()();
        (0..2).for_each(|_| warn("outage", 8));
        repeats.take_all().into_iter().for_each(|line| line());
        assert!(repeats.end_interval("outage").is_none());
        warn("outage", 9);
        let expected = [
            "outage: 0",
            "denied: 7",
            "outage: 199 more (1, 2, 3, 4, 5, 6, 7, 8, 9, 10)",
            "outage: 2 more (8)",
            "outage: 9",
        ];
        assert_eq!(logged.try_iter().collect::<Vec<_>>(), expected);
    }
}
