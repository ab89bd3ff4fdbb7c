//! The state of a cluster in memory: a replica that applies each command at once, and ends leases and waits on time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Instant, SystemTime};

use fencepost_core::grant::{ClusterId, LeftHow, RequestId, Revocation, Ttl};
use fencepost_core::limits::TTL_MS_MAX;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::IssuerName;
use fencepost_core::token::Token;
use fencepost_issuer::{
    Acquire, AcquireOutcome, Command, Event, Expire, Level, LogId, Machine, Outcome, RaiseFloor,
    RaiseLevel, Replica, RequestKey, Revoke, Withdraw, Withdrawal,
};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1;
use tokio::sync::{oneshot, watch};

use crate::base::rng::Rng;
use crate::leases::renewer_state::Renewer;

/// Only a name for the node.
pub(super) const ADDRESS: &str = "memory:1";

/// How many log entries with events the node keeps for watches.
const HISTORY_MAX: usize = 100_000;

/// Real tokens start at the wall clock in microseconds. These start so much lower.
const TOKEN_OFFSET: u64 = 1_700_000_000_000_000;

/// The floor for the next command of any cluster in this process. Tests may fake an early date, but a floor has no effect
/// unless it is above the part of a token that comes from the log.
static NEXT_FLOOR: LazyLock<AtomicU64> =
    LazyLock::new(|| AtomicU64::new(wall_micros().saturating_sub(TOKEN_OFFSET).max(1 << 20)));

pub(super) struct Node(Mutex<State>);

pub(super) struct State {
    pub(super) replica: Replica,
    /// The index and the events of each recent entry that has some.
    pub(super) history: VecDeque<(u64, Vec<Event>)>,
    /// The index of the last entry that has left the history.
    pub(super) forgotten: u64,
    /// Changes with each entry, and when an outage begins.
    pub(super) changed: watch::Sender<()>,
    /// The open call of each request in a queue. Dropping its sender wakes it.
    pub(super) waiters: BTreeMap<RequestKey, oneshot::Sender<!>>,
    is_available: bool,
    clients: Vec<Weak<Renewer>>,
    rng: Rng,
}

impl Node {
    pub(super) fn new(issuer: IssuerName) -> Self {
        let rng = Rng::new(None);
        let cluster = ClusterId::new(u128::from_be_bytes(rng.request_id()));
        let mut state = State {
            replica: Replica::new(Machine::new(issuer, cluster), now()),
            history: VecDeque::new(),
            forgotten: 0,
            changed: watch::Sender::new(()),
            waiters: BTreeMap::new(),
            is_available: true,
            clients: Vec::new(),
            rng,
        };
        state.apply(&Command::RaiseLevel(RaiseLevel {
            level: Level::NEWEST,
            stamped_at_ms: wall_ms(),
        }));
        Self(Mutex::new(state))
    }

    /// Locks the state, and ends the leases and waits that are due.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        // A test may go on after a panic of `occupy`, which leaves a valid state.
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.end_due();
        state
    }

    /// The same for a call, which fails during an outage.
    pub(super) fn available(&self) -> Result<MutexGuard<'_, State>, Failure> {
        let state = self.state();
        let why = "the cluster in memory was made unavailable";
        match state.is_available {
            true => Ok(state),
            false => Err(Failure::new(Reason::NoLeader, why)),
        }
    }

    /// Ends leases and waits on time, while no call arrives that would do so.
    pub(super) async fn keep_time(&self) -> ! {
        loop {
            let (mut changed, next) = {
                let state = self.state();
                let replica = &state.replica;
                let deadlines = [replica.next_deadline(), replica.next_wait_deadline()];
                let next = deadlines.into_iter().flatten().min();
                (state.changed.subscribe(), next)
            };
            // Either result is a reason to look again.
            match next {
                Some(at) => _ = tokio::time::timeout_at(at.into(), changed.changed()).await,
                None => _ = changed.changed().await,
            }
        }
    }
}

impl State {
    pub(super) fn machine(&self) -> &Machine {
        self.replica.machine()
    }

    pub(super) fn header(&self) -> Option<v1::ResponseHeader> {
        let machine = self.machine();
        Some(v1::ResponseHeader {
            cluster_id: machine.cluster().to_string(),
            issuer: machine.issuer().to_string(),
            applied_index: machine.applied().index,
            node_id: 1,
            leader: Some(v1::Leader {
                node_id: 1,
                address: ADDRESS.to_owned(),
                term: 1,
            }),
            ..v1::ResponseHeader::default()
        })
    }

    /// Applies `command`. If it makes a grant, the token is above all earlier ones of this process.
    pub(super) fn apply(&mut self, command: &Command) -> Outcome {
        // One number for each of the two entries.
        let above = NEXT_FLOOR.fetch_add(2, Ordering::Relaxed);
        self.append(&Command::RaiseFloor(RaiseFloor {
            above,
            stamped_at_us: above,
        }));
        self.append(command)
    }

    fn append(&mut self, command: &Command) -> Outcome {
        let at = LogId::new(1, self.machine().applied().index + 1);
        let applied = self.replica.apply(at, command, now());
        let mut applied = applied.expect("the entries are consecutive, and tokens are small");
        applied.events.retain(|event| event.holder().is_some());
        for event in &applied.events {
            if let Event::Granted { request, .. } | Event::Left { request, .. } = event {
                self.waiters.remove(request);
            }
        }
        if !applied.events.is_empty() {
            self.history.push_back((at.index, applied.events));
            self.changed.send_replace(());
        }
        if self.history.len() > HISTORY_MAX
            && let Some((index, _)) = self.history.pop_front()
        {
            self.forgotten = index;
        }
        applied.outcome
    }

    /// Ends one lease in each entry, because only such an entry also grants the resource to the next waiter.
    fn end_due(&mut self) {
        let now = now();
        for lease in self.replica.due(now, usize::MAX) {
            self.apply(&Command::Expire(Expire {
                leases: vec![lease],
                stamped_at_ms: wall_ms(),
            }));
        }
        self.remove_waiters(self.replica.due_waits(now, usize::MAX), LeftHow::WaitedOut);
    }

    fn remove_waiters(&mut self, requests: Vec<RequestKey>, how: LeftHow) {
        for request in requests {
            let attempt = u32::MAX;
            self.apply(&Command::Withdraw(Withdraw {
                withdrawals: vec![Withdrawal { request, attempt }],
                how,
                stamped_at_ms: wall_ms(),
            }));
        }
    }

    pub(super) fn add_client(&mut self, renewer: &Arc<Renewer>) {
        self.clients.retain(|client| client.strong_count() > 0);
        self.clients.push(Arc::downgrade(renewer));
    }

    pub(super) fn revoke(&mut self, resource: &ResourceName) {
        let Some(token) = self.machine().inspect(resource).map(|grant| grant.token) else {
            return;
        };
        // First, so that the next holder never works beside one that has not heard of its loss.
        for renewer in self.clients.iter().filter_map(Weak::upgrade) {
            renewer.state().schedule.revoke(token);
            renewer.changed.notify_one();
        }
        self.apply(&Command::Revoke(Revoke {
            resource: resource.clone(),
            token: token.value(),
            revocation: Revocation::default(),
            stamped_at_ms: wall_ms(),
        }));
    }

    pub(super) fn occupy(&mut self, resource: &ResourceName, holder: &Holder) -> Token {
        // No request can pass a queue. Detached waiters ask again, behind the new holder.
        let waiters = self.machine().waiters(resource).map(|it| it.request);
        self.remove_waiters(waiters.collect(), LeftHow::Detached);
        self.revoke(resource);
        let id = RequestId::from(self.rng.request_id());
        let acquire = Acquire {
            resource: resource.clone(),
            holder: holder.clone(),
            ttl: Ttl::from_ms(TTL_MS_MAX).expect("this is the longest TTL"),
            request: RequestKey::new(&id, resource, holder),
            attempt: 1,
            asked_at: None,
            wait_ms: 0,
            stamped_at_ms: wall_ms(),
        };
        match self.apply(&Command::Acquire(acquire)) {
            Outcome::Acquire(AcquireOutcome::Granted { token, .. }) => token,
            other => panic!("{resource} cannot be occupied: {}", other.name()),
        }
    }

    pub(super) fn set_available(&mut self, is_available: bool) {
        self.is_available = is_available;
        if !is_available {
            let waiters = self.machine().all_waiters().map(|it| it.request);
            self.remove_waiters(waiters.collect(), LeftHow::Detached);
            self.changed.send_replace(());
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "this stands for a node, whose leases use the monotonic clock"
)]
pub(super) fn now() -> Instant {
    Instant::now()
}

pub(super) fn wall_ms() -> u64 {
    wall_micros() / 1_000
}

#[expect(
    clippy::disallowed_methods,
    reason = "as in a node, it is only for people and for the floor of tokens"
)]
fn wall_micros() -> u64 {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    u64::try_from(since_1970.unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}
