//! Starts the tokens of each leadership at the leader's wall clock.
//!
//! Before its first grant, a new leader raises the token floor to its clock, in microseconds since 1970. Tokens increase
//! by one for each log entry and by 65,536 for each term, which is slower than this clock. So new tokens are greater than
//! all earlier ones of the same issuer, even if all disks were lost or replaced by old copies.
//!
//! The leader's clock must agree with those of a majority. Otherwise the first leader of a new cluster issues no tokens.
//! Later leaders keep the present floor: it is correct unless the disks were lost or replaced.
//!
//! A leader that returns from a snapshot of its machine's memory continues its term, and would repeat the tokens that it issued
//! after the snapshot. The only sign is that the clocks jump forward when they are corrected. So the leader raises the floor
//! again after a jump of a majority. It does not raise the floor periodically, which would write to the log of an idle cluster.
//!
//! The floor never falls, so a wrong jump cannot be undone, and it looks like a correction. The leader therefore follows no jump
//! that its own clock does not confirm, and no clock beyond [`CLOCK_MAX_US`]. It reports these, and grants at the present floor.
//!
//! If all clocks were once ahead, the tokens stay ahead, and a new cluster would start below them. The leader warns of that.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_issuer::{Command, RaiseFloor};
use openraft::{
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, ForwardReason},
};

use super::{
    levels::{Levels, is_new_cluster},
    proposer::{Proposer, QUORUM_POLL_INTERVAL, encode_proposal},
};
use crate::raft::{
    Leadership, ProposeError, Role, StateView,
    adapter::{FloorGate, Raft},
    identity::LocalNode,
    liveness::{ClockComparison, LiveMembers},
};

/// How many heartbeats a new leader waits for the clocks of nodes that have not answered yet.
const CLOCK_WAIT_HEARTBEATS: u32 = 4;

/// How often a new leader compares the clocks during this time.
const FIRST_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// How often it compares them later.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The clocks have jumped if they advance by more than this between two comparisons. A pause of the leader counts too, because
/// a hypervisor may also advance the monotonic clock after a revert.
const STEP_MAX: Duration = Duration::from_secs(3);

/// The start of the year 2125. The leader raises the floor to no later clock, so `raise-floor`, which reaches 100 years ahead,
/// can restore the order of the tokens after a loss of all disks.
///
/// The limit is a date, because a leader has no other time to trust: its clock may have been wrong since its start, and the
/// tokens may have followed earlier jumps.
const CLOCK_MAX_US: u64 = 4_891_363_200_000_000;

/// How long the leader waits for the commit of the floor before it compares the clocks again.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Tokens that are further ahead of the clock cause a warning. Clocks that agree can explain 20 s.
const AHEAD_MAX: Duration = Duration::from_secs(60);

/// How often a leader repeats this warning.
const AHEAD_WARNING_INTERVAL: Duration = Duration::from_hours(1);

/// How far the tokens are ahead of this node's wall clock. Zero if they are behind it.
pub(in crate::raft) fn floor_ahead(view: &StateView, local: &LocalNode) -> Duration {
    let highest = view.read(|replica| {
        let machine = replica.machine();
        let last_token = machine.last_token().map_or(0, |token| token.get());
        last_token.max(machine.floor())
    });
    let now = local.wall_clock_us();
    Duration::from_micros(highest.unwrap_or(0).saturating_sub(now))
}

/// The task that raises the floor in each term in which this node leads.
pub(in crate::raft) struct FloorTask {
    raft: Raft,
    local: Arc<LocalNode>,
    live: Arc<LiveMembers>,
    proposer: Arc<Proposer>,
    levels: Arc<Levels>,
    view: StateView,
    gate: FloorGate,
}

impl FloorTask {
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        live: Arc<LiveMembers>,
        proposer: Arc<Proposer>,
        levels: Arc<Levels>,
        view: StateView,
        gate: FloorGate,
    ) -> Self {
        Self {
            raft,
            local,
            live,
            proposer,
            levels,
            view,
            gate,
        }
    }

    pub(in crate::raft) async fn run(self) {
        let mut leadership = self.live.leader().subscribe();
        while let Some(term) = Leadership::wait_until_leader(&mut leadership).await {
            let ended = async {
                let has_ended =
                    leadership.wait_for(|now| now.role != Role::Leader || now.term != term);
                drop(has_ended.await);
            };
            tokio::select! {
                () = self.lead(term) => {}
                () = ended => {}
            }
            self.gate.set_clock(false, None);
            self.gate.set_warnings(Vec::new());
        }
    }

    /// Raises the floor once the clocks agree, and compares them until the leadership ends.
    async fn lead(&self, term: u64) {
        let (local, floor) = (&self.local, &self.gate);
        let wait_until = local.now() + CLOCK_WAIT_HEARTBEATS * local.timing().heartbeat;
        let (mut has_level, mut is_raised) = (false, false);
        let mut majority_time = None;
        let mut next_warning = local.now().into_std();
        loop {
            let (clocks, compared_at) = (self.compare_clocks(), local.now());
            // Without replies from a majority, this leader could not commit a token anyway.
            let has_waited =
                local.now() >= wait_until && (is_raised || clocks.has_majority_reported());
            let is_first = is_new_cluster(&self.view);
            let is_plausible = clocks.latest_agreeing_us() < CLOCK_MAX_US;
            // A new cluster begins with correct clocks on all nodes: this is the best time to find a wrong one.
            let agrees = clocks.has_majority()
                && is_plausible
                && (!is_first || clocks.is_complete() || has_waited)
                && !(is_first && clocks.has_differences());
            if agrees {
                floor.set_clock(false, None);
                // The level precedes the floor, because only a cluster without one counts as new.
                if is_first && !has_level {
                    has_level = self.begin_at_newest_level().await;
                    continue;
                }
                if !is_raised {
                    is_raised = self.raise_first(term, &clocks).await;
                }
                self.warn_if_ahead(&mut next_warning);
            } else if has_waited {
                match is_plausible {
                    true => self.report_disagreement(&clocks, is_first),
                    false => self.report_implausible_clock(is_first),
                }
                if !is_first {
                    floor.open(term);
                }
            }
            floor.set_warnings(self.status_warnings(&clocks));
            if floor.term() == term {
                self.follow_majority(term, &clocks, agrees, compared_at, &mut majority_time)
                    .await;
            }
            let is_settled = has_waited && (is_raised || !agrees);
            tokio::time::sleep(if is_settled {
                CHECK_INTERVAL
            } else {
                FIRST_CHECK_INTERVAL
            })
            .await;
        }
    }

    fn status_warnings(&self, clocks: &ClockComparison) -> Vec<String> {
        let mut warnings = Vec::new();
        if clocks.has_differences() {
            warnings.push(format!("{clocks}: synchronize the clocks"));
        } else if self.gate.is_clock_wrong() {
            warnings.push(
                "its clock is wrong, so the tokens do not follow it: correct it as its log says"
                    .to_owned(),
            );
        }
        let ahead = floor_ahead(&self.view, &self.local);
        if ahead > AHEAD_MAX {
            warnings.push(format!(
                "the tokens are {} s ahead of its clock: see \"Tokens ahead of the clock\" in docs/failure-modes.md",
                ahead.as_secs()
            ));
        }
        warnings
    }

    fn warn_if_ahead(&self, next_warning: &mut Instant) {
        let (now, ahead) = (
            self.local.now().into_std(),
            floor_ahead(&self.view, &self.local),
        );
        if ahead <= AHEAD_MAX || now < *next_warning {
            return;
        }
        *next_warning = now + AHEAD_WARNING_INTERVAL;
        tracing::warn!(
            ahead = %humantime::format_duration(Duration::from_secs(ahead.as_secs())),
            "the tokens are ahead of the clock, so a new cluster would start below them: check the clocks, and if \
             they are right, raise the floor after a loss of all disks (\"Tokens ahead of the clock\" in \
             docs/failure-modes.md)"
        );
    }

    fn report_disagreement(&self, clocks: &ClockComparison, is_first: bool) {
        let obstacle = is_first.then(|| {
            format!(
                "this new cluster issues no tokens until the clocks of its nodes agree: {clocks}. Synchronize the \
                 clocks of these nodes, which `fencepost cluster status` lists"
            )
        });
        let is_wrong = clocks.has_differences();
        if !self.gate.set_clock(is_wrong, obstacle) {
            return;
        }
        if is_first {
            tracing::error!(%clocks, "the clocks differ, so this new cluster issues no tokens: synchronize them");
        } else {
            tracing::error!(
                %clocks,
                "this leader's clock differs from those of a majority, so its tokens continue at the present floor: \
                 synchronize the clocks"
            );
        }
    }

    fn report_implausible_clock(&self, is_first: bool) {
        let obstacle = is_first.then(|| {
            format!(
                "this new cluster issues no tokens while the clock of node {} shows a year after 2124. Synchronize the \
                 clocks of all nodes",
                self.local.node_id()
            )
        });
        if self.gate.set_clock(true, obstacle) {
            tracing::error!(
                "this leader's clock shows a year after 2124, so the tokens do not follow it, and a new cluster issues none: \
                 synchronize the clocks"
            );
        }
    }

    /// Compares this leader's clock with what the other voters have reported recently.
    fn compare_clocks(&self) -> ClockComparison {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.voter_ids();
        let others = voters.filter(|id| *id != self.local.node_id());
        self.live.liveness().compare_clocks(others)
    }

    /// Returns whether the level of a new cluster is decided.
    async fn begin_at_newest_level(&self) -> bool {
        let deadline = (self.local.now() + COMMIT_TIMEOUT).into_std();
        let is_decided = self.levels.begin_at_newest(deadline).await;
        if !is_decided {
            tokio::time::sleep(FIRST_CHECK_INTERVAL).await;
        }
        is_decided
    }

    /// Raises the floor for the first time in this term. Returns whether that is in the log.
    async fn raise_first(&self, term: u64, clocks: &ClockComparison) -> bool {
        // An earlier leader may have used a clock that is ahead of this one, within the difference that is allowed.
        let above = clocks.latest_agreeing_us();
        match self.raise(term, above).await {
            RaiseOutcome::Committed if clocks.is_alone() => tracing::info!(
                term,
                above,
                "new tokens start at this node's clock, which no other node confirms"
            ),
            RaiseOutcome::Committed => {
                tracing::info!(term, above, "new tokens start at this leader's clock")
            }
            RaiseOutcome::Unknown => return self.gate.term() == term,
            RaiseOutcome::Refused => return false,
        }
        true
    }

    /// Raises the floor again if the clocks of a majority have jumped since they showed `last`, a time since 1970, and if
    /// this leader `agrees` with them. After a jump, it updates `last` only after the commit. So a later comparison repeats a
    /// raise that has failed, and still sees the jump if this leader's clock is the last to be corrected.
    async fn follow_majority(
        &self,
        term: u64,
        clocks: &ClockComparison,
        agrees: bool,
        compared_at: tokio::time::Instant,
        last: &mut Option<Duration>,
    ) {
        let majority = clocks.majority();
        let first_us = majority.map_or(clocks.latest_agreeing_us(), |it| it.earliest_us);
        let last = last.get_or_insert(Duration::from_micros(first_us));
        let Some(majority) = majority else {
            return;
        };
        let now = Duration::from_micros(majority.earliest_us);
        let step = now.saturating_sub(*last);
        if step > STEP_MAX {
            if !agrees || self.raise(term, majority.latest_us).await != RaiseOutcome::Committed {
                return;
            }
            tracing::warn!(
                term,
                above = majority.latest_us,
                step_s = step.as_secs(),
                "the clocks have jumped forward, or this leader was paused or cut off, so new tokens start at the clock again. \
                 If the machines were reverted, see \"Snapshots of machines\" in docs/failure-modes.md"
            );
        }
        // A slow commit of the floor must not look like another jump.
        *last = now + (self.local.now() - compared_at).min(COMMIT_TIMEOUT);
    }

    async fn raise(&self, term: u64, above: u64) -> RaiseOutcome {
        let command = Command::RaiseFloor(RaiseFloor {
            above,
            stamped_at_us: above,
        });
        let permit = self.proposer.permit_for_floor();
        let (Ok(proposal), Some(permit)) = (encode_proposal(&command), permit) else {
            return RaiseOutcome::Refused;
        };
        loop {
            let deadline = self.local.now() + COMMIT_TIMEOUT;
            let submitted = self
                .proposer
                .submit(proposal.clone(), permit.clone(), term, deadline);
            match submitted.await {
                Ok(Err(ClientWriteError::ForwardToLeader(forward)))
                    if forward.reason == ForwardReason::LeaseExpired =>
                {
                    tokio::time::sleep(QUORUM_POLL_INTERVAL).await;
                }
                Ok(Ok(_)) => return RaiseOutcome::Committed,
                Err(ProposeError::Unknown { .. }) => return RaiseOutcome::Unknown,
                Ok(Err(_)) | Err(_) => return RaiseOutcome::Refused,
            }
        }
    }
}

#[derive(PartialEq, Eq)]
enum RaiseOutcome {
    Committed,
    /// The floor may be in the log, and is then committed later.
    Unknown,
    Refused,
}
