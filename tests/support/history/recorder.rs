//! Records the operations of all clients on one clock.

use std::{
    fs,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use tonic::Status;

use super::{
    Invocation, Operation, Outcome, Timestamp,
    calls::{Call, Request, Response},
};

/// A shared history. Clones write to the same history.
#[derive(Clone)]
pub struct Recorder {
    origin: Instant,
    operations: Arc<Mutex<Vec<Operation>>>,
    calls: Option<Arc<Mutex<Vec<Call>>>>,
}

/// A call without a result yet. Dropping it records that the client has closed the call.
pub struct OpenCall {
    recorder: Recorder,
    index: usize,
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
            calls: None,
        }
    }

    /// Also keeps each single call, which takes much more memory.
    pub fn with_calls() -> Self {
        Self {
            calls: Some(Arc::default()),
            ..Self::new()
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

    /// Must be called before the request is sent.
    pub fn open_call(
        &self,
        client_id: u32,
        node: u64,
        request: Request,
        timeout: Option<Duration>,
    ) -> OpenCall {
        let (sent_at, mut index) = (self.now(), 0);
        if let Some(calls) = &self.calls {
            let mut calls = calls.lock().unwrap();
            index = calls.len();
            calls.push(Call {
                client_id,
                node,
                request,
                sent_at,
                deadline: timeout.map(|timeout| sent_at + timeout),
                closed_at: Timestamp::MAX,
                result: None,
            });
        }
        OpenCall {
            recorder: self.clone(),
            index,
        }
    }

    /// In the order in which they were sent.
    pub fn calls(&self) -> Vec<Call> {
        let calls = self.calls.as_ref();
        calls.map_or_else(Vec::new, |calls| calls.lock().unwrap().clone())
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

impl OpenCall {
    pub fn complete<R: Clone + Into<Response>>(self, result: &Result<R, Status>) {
        self.update(|call| {
            let result = result.as_ref().map(|response| response.clone().into());
            call.result = Some(result.map_err(Into::into));
        });
    }

    fn update(&self, change: impl FnOnce(&mut Call)) {
        if let Some(calls) = &self.recorder.calls {
            change(&mut calls.lock().unwrap()[self.index]);
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.update(|call| call.closed_at = self.recorder.now());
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
