//! Records the operations of all clients on one clock.

use std::{
    fs,
    path::Path,
    sync::{Arc, Mutex},
    time::Instant,
};

use super::{Invocation, Operation, Outcome, Timestamp};

/// A shared history. Clones write to the same history.
#[derive(Clone)]
pub struct Recorder {
    origin: Instant,
    operations: Arc<Mutex<Vec<Operation>>>,
}

/// An operation without an outcome yet. If it is dropped, for example because its client was aborted, its
/// outcome stays unknown.
pub struct PendingOperation {
    recorder: Recorder,
    index: usize,
}

impl Default for Recorder {
    fn default() -> Self {
        Self::new()
    }
}

impl Recorder {
    pub fn new() -> Self {
        Self {
            origin: Instant::now(),
            operations: Arc::default(),
        }
    }

    pub fn now(&self) -> Timestamp {
        self.origin.elapsed()
    }

    /// Records an invocation. Must be called before the request is sent: an early timestamp only makes the
    /// checks more lenient, but a late one would make them wrong.
    pub fn invoke(
        &self,
        client_id: u32,
        resource: &str,
        invocation: Invocation,
    ) -> PendingOperation {
        let invoked_at = self.now();
        let mut operations = self.operations.lock().unwrap();
        let outcome = Outcome::Unknown("no response yet".into());
        operations.push(Operation {
            client_id,
            resource: resource.into(),
            invocation,
            invoked_at,
            completed_at: None,
            outcome,
            applied_index: None,
        });
        PendingOperation {
            recorder: self.clone(),
            index: operations.len() - 1,
        }
    }

    pub fn operation_count(&self) -> usize {
        self.operations.lock().unwrap().len()
    }

    /// Writes all operations to a file, to investigate a failure together with the audit logs.
    pub fn write_to(&self, path: &Path) {
        let lines = self.history().into_iter().map(|op| format!("{op:?}\n"));
        fs::write(path, lines.collect::<String>()).unwrap();
    }

    pub fn history(&self) -> Vec<Operation> {
        self.operations.lock().unwrap().clone()
    }
}

impl PendingOperation {
    pub fn set_applied_index(&self, applied_index: u64) {
        let mut operations = self.recorder.operations.lock().unwrap();
        let recorded = &mut operations[self.index].applied_index;
        *recorded = (*recorded).max(Some(applied_index));
    }

    /// Moves the invocation back to an earlier attempt.
    pub fn include_earlier_attempt(&self, first: Timestamp) {
        let mut operations = self.recorder.operations.lock().unwrap();
        let invoked_at = &mut operations[self.index].invoked_at;
        *invoked_at = (*invoked_at).min(first);
    }

    pub fn complete(self, outcome: Outcome) {
        let completed_at = self.recorder.now();
        let mut operations = self.recorder.operations.lock().unwrap();
        let operation = &mut operations[self.index];
        operation.completed_at = Some(completed_at);
        operation.outcome = outcome;
    }
}

#[test]
fn a_dropped_operation_stays_unknown() {
    let recorder = Recorder::new();
    drop(recorder.invoke(1, "r", Invocation::Inspect));
    recorder
        .invoke(1, "r", Invocation::Inspect)
        .complete(Outcome::Inspected(None));
    let history = recorder.history();
    assert!(matches!(history[0].outcome, Outcome::Unknown(_)));
    assert_eq!(history[0].completed_at, None);
    assert_eq!(history[1].outcome, Outcome::Inspected(None));
    assert!(history[1].completed_at.unwrap() >= history[1].invoked_at);
}
