//! A replica: the state machine together with this node's lease clock.

use std::io::Read;
use std::time::{Duration, Instant};

use fencepost_core::grant::{Grant, Revocation};
use fencepost_core::resource::ResourceName;
use fencepost_core::token::TokenValue;

use crate::machine::{AppliedEntry, Machine};
use crate::{
    Command, CommitTimes, DueLease, Event, InstanceId, InvariantViolation, LeaseClock, LogId,
    NodeId, RequestKey, SnapshotError,
};

/// The replicated state and this node's deadlines.
///
/// `now` is always this node's monotonic clock, read *after* the entry was committed. Deadlines are not part
/// of the replicated state. They differ between nodes, and an election does not change them.
#[derive(Debug)]
pub struct Replica {
    machine: Machine,
    clock: LeaseClock,
    /// The commit times recorded before the restart, so that leases do not restart when entries are
    /// applied again.
    times: CommitTimes,
}

/// A live grant and the rest of its lease on this node's clock.
#[derive(Debug, Clone, Copy)]
pub struct LiveGrant<'a> {
    /// The grant.
    pub grant: &'a Grant,
    /// The time until the lease expires on this node's clock; zero if it is overdue. An estimate for display
    /// and for waiting.
    pub remaining: Duration,
    /// See [`Machine::revocation`].
    pub revocation: Option<&'a Revocation>,
}

impl Replica {
    /// Creates a replica whose leases and waits all start now at full length: they may end late, never early.
    #[must_use]
    pub fn new(machine: Machine, now: Instant) -> Self {
        Self::resumed(machine, CommitTimes::default(), now)
    }

    /// Creates a replica after a restart or from a snapshot. A lease or wait counts from when this node first
    /// knew its entry to be committed.
    #[must_use]
    pub fn resumed(machine: Machine, times: CommitTimes, now: Instant) -> Self {
        let mut clock = LeaseClock::since(times.started(0, now));
        for (grant, leased_at) in machine.leases() {
            let started = times.started(leased_at, now);
            clock.set(grant.token.value(), grant.renewals, grant.lease(), started);
        }
        for (waiter, first_index) in machine.waits() {
            let started = times.started(first_index, now);
            clock.set_wait(waiter.request, waiter.wait_ms, started);
        }
        Self {
            machine,
            clock,
            times,
        }
    }

    /// Applies the next log entry and updates the deadlines of its leases and waits.
    ///
    /// On an error the node must stop: see [`Machine::apply`].
    pub fn apply(
        &mut self,
        at: LogId,
        command: &Command,
        now: Instant,
    ) -> Result<AppliedEntry, InvariantViolation> {
        let applied = self.machine.apply(at, command)?;
        let now = self.times.started(at.index, now);
        for event in &applied.events {
            match event {
                Event::Granted {
                    token,
                    lease,
                    request,
                    ..
                } => {
                    self.clock.set(token.value(), 0, *lease, now);
                    self.clock.clear_wait(request);
                }
                Event::Renewed {
                    token,
                    ttl,
                    renewals,
                    ..
                } => {
                    self.clock.set(token.value(), *renewals, *ttl, now);
                }
                Event::Ended { token, .. } => self.clock.clear(token.value()),
                Event::Queued {
                    request, wait_ms, ..
                } => self.clock.set_wait(*request, *wait_ms, now),
                Event::Left { request, .. } => self.clock.clear_wait(request),
                Event::RevocationPending { .. }
                | Event::FloorRaised { .. }
                | Event::Admitted { .. } => {}
            }
        }
        Ok(applied)
    }

    /// Applies an entry without a command.
    pub fn apply_blank(&mut self, at: LogId) -> Result<(), InvariantViolation> {
        self.machine.apply_blank(at)
    }

    /// Applies a membership entry; see [`Machine::apply_members`].
    pub fn apply_members(
        &mut self,
        at: LogId,
        members: &[(NodeId, InstanceId)],
    ) -> Result<(), InvariantViolation> {
        self.machine.apply_members(at, members)
    }

    /// See [`Machine::remember_node_ids`].
    pub fn remember_node_ids(&mut self, members: &[(NodeId, InstanceId)]) {
        self.machine.remember_node_ids(members);
    }

    /// Replaces the state by a snapshot. On an error nothing has changed.
    pub fn install(&mut self, snapshot: impl Read, now: Instant) -> Result<(), SnapshotError> {
        let machine = Machine::read_snapshot(snapshot)?;
        *self = Self::resumed(machine, std::mem::take(&mut self.times), now);
        Ok(())
    }

    /// Returns the replicated state.
    #[must_use]
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns this node's lease clock.
    #[must_use]
    pub fn clock(&self) -> &LeaseClock {
        &self.clock
    }

    /// See [`LeaseClock::due`].
    #[must_use]
    pub fn due(&self, now: Instant, max: usize) -> Vec<DueLease> {
        self.clock.due(now, max)
    }

    /// See [`LeaseClock::next_deadline`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.clock.next_deadline()
    }

    /// Returns at most `max` requests whose wait has elapsed. The leader ends them as
    /// [`WaitedOut`](fencepost_core::grant::LeftHow::WaitedOut).
    ///
    /// Omits requests for a resource that is free or whose lease is overdue, because the first of them is about to get
    /// it.
    #[must_use]
    pub fn due_waits(&self, now: Instant, max: usize) -> Vec<RequestKey> {
        let mut due = self.clock.due_waits(now, max);
        due.retain(|request| {
            let resource = self.machine.awaited_resource(request);
            let grant = resource.and_then(|resource| self.live_grant(resource, now));
            grant.is_some_and(|grant| !grant.remaining.is_zero())
        });
        due
    }

    /// See [`LeaseClock::next_wait_deadline`].
    #[must_use]
    pub fn next_wait_deadline(&self) -> Option<Instant> {
        self.clock.next_wait_deadline()
    }

    /// Returns the live grant of a resource.
    #[must_use]
    pub fn live_grant(&self, resource: &ResourceName, now: Instant) -> Option<LiveGrant<'_>> {
        self.machine
            .inspect(resource)
            .map(|grant| self.with_remaining(grant, now))
    }

    /// Returns the live grant with this token.
    #[must_use]
    pub fn live_grant_by_token(&self, token: TokenValue, now: Instant) -> Option<LiveGrant<'_>> {
        self.machine
            .grant(token)
            .map(|grant| self.with_remaining(grant, now))
    }

    /// Adds the rest of the lease to a grant of this replica.
    #[must_use]
    pub fn with_remaining<'a>(&'a self, grant: &'a Grant, now: Instant) -> LiveGrant<'a> {
        let remaining = self
            .clock
            .remaining(grant.token.value(), now)
            .unwrap_or_default();
        let revocation = self.machine.revocation(grant.token.value());
        LiveGrant {
            grant,
            remaining,
            revocation,
        }
    }
}
