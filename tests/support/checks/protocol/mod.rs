//! Checks of single calls, with all fields of their messages, against a model of the protocol.
//!
//! They need to know when each node applied each entry, and when it was impaired. So only the simulation runs them.

mod attached;
mod backed;
mod contact;
mod deadline;
mod early;
mod failure;
mod fresh;
mod grace;
mod healthy;
mod model;
mod once;
mod proposals;
mod quorum;
mod response;
mod situations;
mod state;
#[cfg(test)]
mod tests;
mod ticket;

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
    time::Duration,
};

use fencepost_proto::v1::{AcquireRequest, ResumeRequest};

use self::{
    model::{Model, Step},
    state::State,
};
use super::{CheckResult, RunHistory};
use crate::history::{
    Operation, Timestamp,
    applied::AppliedLog,
    audit::{AuditLine, NodeAudit},
    calls::{Call, Request, request_key},
};

pub use proposals::MachineClock;

pub type Check = fn(&CallHistory<'_>) -> CheckResult;

pub const CHECKS: [(&str, Check); 14] = [
    ("MODEL", model::check),
    ("RESPONSE", response::check),
    ("EARLY", early::check),
    ("FRESH", fresh::check),
    ("QUORUM", quorum::check),
    ("FAILURE", failure::check),
    ("ONCE", once::check),
    ("TICKET", ticket::check),
    ("DEADLINE", deadline::check),
    ("ATTACHED", attached::check),
    ("GRACE", grace::check),
    ("CONTACT", contact::check),
    ("HEALTHY", healthy::check),
    ("BACKED", backed::check),
];

/// What the harness knows about the circumstances of a run.
#[derive(Clone, Debug, Default)]
pub struct Circumstances {
    /// A node wrote an audit line at most this long before its [`AuditLine::seen_at`]. It is the length of a step.
    pub resolution: Duration,
    /// When a node did not run, or its links to the clients did not work.
    pub impairments: Vec<(u64, Range<Timestamp>)>,
    /// When a node received nothing from the other nodes.
    pub isolations: Vec<(u64, Range<Timestamp>)>,
    /// When no message of the first node reached the second one.
    pub silent_links: Vec<((u64, u64), Range<Timestamp>)>,
    /// A leader with more silent links has no majority.
    pub silent_links_max: usize,
    /// When no other node could call a node. Its own calls may have worked.
    pub blockades: Vec<(u64, Range<Timestamp>)>,
    pub pauses: Vec<(u64, Range<Timestamp>)>,
    /// By term: a time before which it had no leader.
    pub campaigns: BTreeMap<u64, Timestamp>,
    /// By node, unless its wall clock has jumped.
    pub clocks: BTreeMap<u64, MachineClock>,
    pub election_max: Duration,
    /// The cluster had formed, and there had been no fault yet.
    pub healthy: Range<Timestamp>,
    /// How long a call may take during that time.
    pub call_time: Duration,
}

impl Circumstances {
    fn is_impaired(&self, node: u64, during: Range<Timestamp>) -> bool {
        self.impairments.iter().any(|(impaired, time)| {
            *impaired == node && time.start < during.end && during.start < time.end
        })
    }
}

pub struct CallHistory<'a> {
    calls: &'a [Call],
    operations: &'a [Operation],
    audits: &'a [NodeAudit],
    applied: &'a AppliedLog,
    circumstances: Circumstances,
    cluster_id: &'a str,
    /// The entries from 1 on, each from the node that applied it first.
    lines: Vec<&'a AuditLine>,
    /// By index: when any node applied the entry, also after restarts.
    applications: BTreeMap<u64, Vec<Timestamp>>,
    /// The starts and snapshots, with their nodes.
    loads: Vec<(u64, &'a AuditLine)>,
    /// The copies of each Acquire, by its key in the log.
    copies: BTreeMap<String, Vec<(&'a Call, &'a AcquireRequest)>>,
    /// The same for each Resume. Its entries are those of an Acquire.
    resumes: BTreeMap<String, Vec<(&'a Call, &'a ResumeRequest)>>,
    leaders: HashMap<u64, u64>,
    model: Model,
}

impl<'a> CallHistory<'a> {
    /// Returns `None` if some entries are in no audit log.
    pub fn new(
        history: &'a RunHistory,
        calls: &'a [Call],
        circumstances: Circumstances,
    ) -> Option<Self> {
        if !history.applied.missing_indexes.is_empty() {
            return None;
        }
        let (mut first, mut loads) = (BTreeMap::<u64, &AuditLine>::new(), Vec::new());
        let mut applications = BTreeMap::<u64, Vec<_>>::new();
        for audit in &history.audits {
            for line in &audit.lines {
                if line.is_load() {
                    loads.push((audit.node, line));
                    continue;
                }
                applications
                    .entry(line.index)
                    .or_default()
                    .push(line.seen_at);
                let first = first.entry(line.index).or_insert(line);
                if line.seen_at < first.seen_at {
                    *first = line;
                }
            }
        }
        let cluster_id = loads
            .iter()
            .find_map(|(_, line)| line.cluster_id.as_ref()?.as_deref());
        let cluster_id = cluster_id.unwrap_or_default();
        let lines = Vec::from_iter(first.into_values());
        let mut copies = BTreeMap::<String, Vec<_>>::new();
        let mut resumes = BTreeMap::<String, Vec<_>>::new();
        for call in calls {
            match &call.request {
                Request::Acquire(sent) => copies.entry(key(sent)).or_default().push((call, sent)),
                Request::Resume(sent) => resumes
                    .entry(resume_key(sent))
                    .or_default()
                    .push((call, sent)),
                _ => {}
            }
        }
        let too_old = copies.iter().filter(|(_, copies)| {
            let asked_at = copies[0].1.asked_at.as_ref();
            asked_at.is_some_and(|at| {
                at.cluster_id != cluster_id || at.applied_index > lines.len() as u64
            })
        });
        let model = Model::new(&lines, &too_old.map(|(key, _)| key.as_str()).collect());
        Some(Self {
            calls,
            operations: &history.operations,
            audits: &history.audits,
            applied: &history.applied,
            circumstances,
            cluster_id,
            lines,
            applications,
            leaders: proposals::leaders(calls, &loads),
            loads,
            copies,
            resumes,
            model,
        })
    }

    fn entries(&self) -> impl Iterator<Item = (&'a AuditLine, &Step)> {
        self.lines.iter().copied().zip(&self.model.steps[1..])
    }

    fn line(&self, index: u64) -> Option<&'a AuditLine> {
        let position = usize::try_from(index.checked_sub(1)?).unwrap();
        self.lines.get(position).copied()
    }

    fn step(&self, index: u64) -> &Step {
        &self.model.steps[usize::try_from(index).unwrap()]
    }

    fn state(&self, index: u64) -> &State {
        &self.step(index).state
    }

    /// The last entry that some node had certainly applied at this time.
    fn applied_by(&self, time: Timestamp) -> u64 {
        self.lines.partition_point(|line| line.seen_at <= time) as u64
    }

    /// No node had applied a later entry at this time.
    fn applied_at_most(&self, time: Timestamp) -> u64 {
        self.applied_by(time.saturating_add(self.circumstances.resolution))
    }

    /// No node applied the entry before this time.
    fn not_before(&self, index: u64) -> Timestamp {
        let seen_at = self
            .line(index)
            .map_or(Timestamp::ZERO, |line| line.seen_at);
        seen_at.saturating_sub(self.circumstances.resolution)
    }

    /// Whether the node had skipped to a later entry than `index` at this time, with a snapshot.
    fn has_skipped(&self, node: Option<u64>, index: u64, time: Timestamp) -> bool {
        let time = time.saturating_add(self.circumstances.resolution);
        self.loads.iter().any(|(loader, line)| {
            node.is_none_or(|node| node == *loader) && line.index > index && line.seen_at <= time
        })
    }

    /// Judges each call. `judge` returns `None` for those that it does not apply to.
    fn check_calls(&self, mut judge: impl FnMut(&'a Call) -> Option<Verdict>) -> CheckResult {
        let (mut checked, mut violations) = (0, Vec::new());
        for call in self.calls {
            let verdict = judge(call);
            checked += usize::from(verdict.is_some());
            if let Some(Err(why)) = verdict {
                violations.push(format!("{why}: {call:?}"));
            }
        }
        CheckResult::new(checked, violations)
    }
}

/// The error says what is wrong.
type Verdict = Result<(), String>;

fn require(holds: bool, otherwise: &str) -> Verdict {
    holds.then_some(()).ok_or_else(|| otherwise.into())
}

fn key(request: &AcquireRequest) -> String {
    request_key(&request.resource, &request.holder, &request.request_id)
}

fn resume_key(request: &ResumeRequest) -> String {
    request_key(&request.resource, &request.holder, &request.request_id)
}
