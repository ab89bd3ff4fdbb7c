//! Builds small histories for the tests of the checks.
//!
//! Times are in milliseconds. The request id of a grant consists of its holder and the time of its invocation.

use std::time::Duration;

use super::{RunHistory, RunInfo};
use crate::history::{GrantResponse, Invocation, Operation, Outcome, Timestamp, audit::NodeAudit};

#[derive(Default)]
pub(crate) struct HistoryBuilder {
    operations: Vec<Operation>,
    lines: Vec<String>,
    /// The number of terms after the first.
    later_terms: u64,
    pub(crate) info: RunInfo,
}

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl HistoryBuilder {
    /// Adds an operation. With `completed` 0, it never completes.
    pub(crate) fn op(
        mut self,
        resource: &str,
        invocation: Invocation,
        invoked: u64,
        completed: u64,
        outcome: Outcome,
    ) -> Self {
        let completed_at: Option<Timestamp> = (completed > 0).then(|| ms(completed));
        let operation = Operation {
            client_id: 1,
            resource: resource.into(),
            invocation,
            invoked_at: ms(invoked),
            completed_at,
            outcome,
            applied_index: None,
        };
        self.operations.push(operation);
        self
    }

    /// Adds an acquire with a TTL of 1,000 ms.
    pub(crate) fn acquire(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        completed: u64,
        outcome: Outcome,
    ) -> Self {
        let request_id = format!("{holder}@{invoked}");
        self.op(
            resource,
            Invocation::Acquire {
                holder: holder.into(),
                request_id,
                ttl: ms(1_000),
                wait: ms(0),
                ticket: None,
            },
            invoked,
            completed,
            outcome,
        )
    }

    /// Adds an acquire that was granted immediately.
    pub(crate) fn grant(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        completed: u64,
        token: u64,
    ) -> Self {
        let granted = GrantResponse {
            token,
            index: token,
            start_unknown: false,
            after_wait: false,
        };
        self.acquire(
            resource,
            holder,
            invoked,
            completed,
            Outcome::Granted(granted),
        )
    }

    /// Adds an acquire that was granted from the queue.
    pub(crate) fn grant_after_wait(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        completed: u64,
        token: u64,
    ) -> Self {
        let granted = GrantResponse {
            token,
            index: token,
            start_unknown: true,
            after_wait: true,
        };
        self.acquire(
            resource,
            holder,
            invoked,
            completed,
            Outcome::Granted(granted),
        )
    }

    /// Makes the last acquire a resume of this ticket. Its response shows all entries that were logged so far.
    pub(crate) fn resuming(mut self, token: u64) -> Self {
        let op = self.operations.last_mut().unwrap();
        op.applied_index = Some(self.lines.len() as u64);
        if let Invocation::Acquire { ticket, .. } = &mut op.invocation {
            *ticket = Some(token);
        }
        self
    }

    /// Adds a renewal for 1,000 ms.
    pub(crate) fn renew(
        self,
        resource: &str,
        token: u64,
        invoked: u64,
        completed: u64,
        outcome: Outcome,
    ) -> Self {
        self.op(
            resource,
            Invocation::Renew {
                token,
                ttl: ms(1_000),
            },
            invoked,
            completed,
            outcome,
        )
    }

    pub(crate) fn release(
        self,
        resource: &str,
        token: u64,
        invoked: u64,
        completed: u64,
        outcome: Outcome,
    ) -> Self {
        self.op(
            resource,
            Invocation::Release { token },
            invoked,
            completed,
            outcome,
        )
    }

    /// Adds a line to the audit logs of all nodes. The index is the position of the line.
    pub(crate) fn logged(mut self, rest: &str) -> Self {
        let (index, term) = (self.next_index(), self.later_terms + 1);
        self.lines.push(format!(
            r#"{{"kind":"entry","term":{term},"index":{index},"hash":"h{index}"{rest}}}"#
        ));
        self
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.lines.len() as u64 + 1
    }

    pub(crate) fn new_term(mut self) -> Self {
        self.later_terms += 1;
        self
    }

    /// Logs a grant from the queue, with its initial lease.
    pub(crate) fn logged_waited_grant(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        token: u64,
        lease_ms: u64,
    ) -> Self {
        let event = format!(
            r#","events":[{{"event":"granted","resource":"{resource}","holder":"{holder}","token":"{token}","request_id":"{holder}@{invoked}","ttl_ms":1000,"lease_ms":{lease_ms},"after_wait":true}}]"#
        );
        self.logged(&event)
    }

    pub(crate) fn logged_grant(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        token: u64,
    ) -> Self {
        let event = format!(
            r#","events":[{{"event":"granted","resource":"{resource}","holder":"{holder}","token":"{token}","request_id":"{holder}@{invoked}","ttl_ms":1000,"lease_ms":1000}}]"#
        );
        self.logged(&event)
    }

    /// Logs a grant that supersedes the grant `old`.
    pub(crate) fn logged_takeover(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        old: u64,
        token: u64,
    ) -> Self {
        self.logged(&format!(
            r#","events":[{{"event":"superseded","resource":"{resource}","holder":"{holder}","token":"{old}"}},{{"event":"granted","resource":"{resource}","holder":"{holder}","token":"{token}","request_id":"{holder}@{invoked}","ttl_ms":1000,"lease_ms":1000}}]"#
        ))
    }

    pub(crate) fn logged_renewal(self, token: u64) -> Self {
        self.logged(&format!(
            r#","events":[{{"event":"renewed","token":"{token}","ttl_ms":1000}}]"#
        ))
    }

    pub(crate) fn logged_release(self, resource: &str, token: u64) -> Self {
        self.logged(&format!(
            r#","events":[{{"event":"released","resource":"{resource}","token":"{token}"}}]"#
        ))
    }

    /// Logs an increased mark of the guard register.
    pub(crate) fn logged_mark(self, resource: &str, token: u64) -> Self {
        self.logged(&format!(
            r#","events":[{{"event":"admitted","resource":"{resource}","token":"{token}"}}]"#
        ))
    }

    pub(crate) fn logged_queued(
        self,
        resource: &str,
        holder: &str,
        invoked: u64,
        position: u32,
    ) -> Self {
        self.logged(&format!(
            r#","events":[{{"event":"queued","resource":"{resource}","holder":"{holder}","request_id":"{holder}@{invoked}","position":{position}}}]"#
        ))
    }

    pub(crate) fn logged_left(self, resource: &str, holder: &str, invoked: u64, how: &str) -> Self {
        self.logged(&format!(
            r#","events":[{{"event":"left","resource":"{resource}","holder":"{holder}","request_id":"{holder}@{invoked}","how":"{how}"}}]"#
        ))
    }

    /// Logs an expiry. The leader knew `renewals` renewals when it proposed the expiry.
    pub(crate) fn logged_expiry(self, token: u64, renewals: u64) -> Self {
        self.logged(&format!(
            r#","command":{{"leases":[{{"token":"{token}","renewals":{renewals}}}]}},"events":[{{"event":"expired","token":"{token}"}}]"#
        ))
    }

    /// Builds the history. All three nodes have the same audit log.
    pub(crate) fn build(self) -> RunHistory {
        let text = self.lines.join("\n");
        self.build_with_audits([&text, &text, &text])
    }

    pub(crate) fn build_with_audits(self, texts: [&str; 3]) -> RunHistory {
        let audits = texts
            .iter()
            .zip(1..)
            .map(|(text, node)| NodeAudit::parse(node, text))
            .collect();
        RunHistory::new(self.operations, audits, self.info)
    }
}
