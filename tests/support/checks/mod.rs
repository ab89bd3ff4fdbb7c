//! The checks. Each verifies one named property of a history. The tests of each check include histories that it
//! must reject and histories that it must accept.
//!
//! A check returns *unknown* if it cannot decide, for example because audit logs are incomplete or too little
//! happened. That fails a run like a violation, because such a run proves nothing.

#[cfg(test)]
mod builder;
mod counts;
mod fenced_register;
mod fifo;
mod hash;
mod honest;
mod lin;
mod mutex_lease;
mod no_early;
mod no_late;
mod no_lost_grant;
pub mod protocol;
mod recovery;
mod resumed_once;
mod revoked;
mod sometimes;
mod timeline;
mod token_rt;
mod token_uniq;
mod watch;

use std::{collections::HashMap, fmt, time::Duration};

pub use self::counts::RunCounts;
use self::timeline::Timeline;
use crate::history::{
    Invocation, Operation, Outcome, Timestamp, applied::AppliedLog, audit::NodeAudit,
    watches::WatchRecord,
};

pub type Check = fn(&RunHistory) -> CheckResult;

pub const CHECKS: [(&str, Check); 16] = [
    ("TOKEN-RT", token_rt::check),
    ("TOKEN-UNIQ", token_uniq::check),
    ("LIN", lin::check),
    ("MUTEX-LEASE", mutex_lease::check),
    ("NO-EARLY", no_early::check),
    ("NO-LATE", no_late::check),
    ("NO-LOST-GRANT", no_lost_grant::check),
    ("FENCED-REGISTER", fenced_register::check),
    ("FIFO", fifo::check),
    ("HONEST", honest::check),
    ("RESUMED-ONCE", resumed_once::check),
    ("REVOKED", revoked::check),
    ("HASH", hash::check),
    ("WATCH", watch::check),
    ("RECOVERY", recovery::check),
    ("SOMETIMES", sometimes::check),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// No violation in this many cases.
    Valid(usize),
    /// Descriptions of the violations.
    Invalid(Vec<String>),
    /// The reason why the check could not decide.
    Unknown(String),
}

/// The complete history of a run, as clients and nodes recorded it.
#[derive(Clone, Debug, Default)]
pub struct RunHistory {
    pub operations: Vec<Operation>,
    pub audits: Vec<NodeAudit>,
    pub applied: AppliedLog,
    /// The time at which each entry was applied, within bounds.
    pub timeline: Timeline,
    /// All grants, from responses and from the applied log.
    pub grants: Vec<Grant>,
    pub watches: Vec<WatchRecord>,
    pub info: RunInfo,
}

/// Additional data about a run, for some of the checks.
#[derive(Clone, Debug, Default)]
pub struct RunInfo {
    /// The end of the last fault.
    pub healed_at: Option<Timestamp>,
    /// The resources that must be granted again after the last fault.
    pub resources: Vec<String>,
    /// The longest time until then, after a live lease has ended.
    pub recovery_bound: Duration,
    /// Nodes that did not recover or exit as expected.
    pub node_failures: Vec<String>,
    /// Events without which the run proves nothing.
    pub required_events: Vec<RequiredEvent>,
}

/// An event that must occur at least `min_count` times.
#[derive(Clone, Debug)]
pub struct RequiredEvent {
    pub description: &'static str,
    pub count: u64,
    pub min_count: u64,
}

/// One grant, with data from responses and from the applied log.
#[derive(Clone, Debug)]
pub struct Grant {
    pub token: u64,
    pub resource: String,
    pub holder: String,
    pub request_id: String,
    /// The first attempt of the acquire. `None` if no recorded client sent it.
    pub invoked_at: Option<Timestamp>,
    /// The time of the response. `None` if only the applied log contains the grant.
    pub completed_at: Option<Timestamp>,
    /// The lease, if the client knows when it started. That is not the case after waiting, for a replayed
    /// response and without a response.
    pub known_lease: Option<Duration>,
}

impl RunHistory {
    pub fn new(mut operations: Vec<Operation>, audits: Vec<NodeAudit>, info: RunInfo) -> Self {
        let applied = AppliedLog::merge(&audits);
        fill_in_request_ids(&mut operations, &applied);
        fill_in_indexes(&mut operations, &applied);
        let grants = collect_grants(&operations, &applied);
        let timeline = Timeline::new(&operations, &applied);
        Self {
            operations,
            audits,
            applied,
            timeline,
            grants,
            watches: Vec::new(),
            info,
        }
    }

    pub fn check(&self, name: &str) -> CheckResult {
        let check = CHECKS.iter().find(|(known, _)| *known == name);
        let (_, check) = check.unwrap_or_else(|| panic!("unknown check {name}"));
        check(self)
    }

    /// Runs and prints all checks. Returns the results that are not valid.
    pub fn run_all_checks(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for (name, check) in &CHECKS {
            let result = check(self);
            println!("{name:<16} {result}");
            if !matches!(result, CheckResult::Valid(_)) {
                violations.push(format!("{name}: {result}"));
            }
        }
        violations
    }
}

impl CheckResult {
    /// `Invalid` if there are violations, otherwise `Valid`.
    fn new(checked: usize, violations: Vec<String>) -> Self {
        if violations.is_empty() {
            Self::Valid(checked)
        } else {
            Self::Invalid(violations)
        }
    }
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Valid(checked) => write!(f, "valid, {checked} cases"),
            Self::Unknown(why) => write!(f, "UNKNOWN: {why}"),
            Self::Invalid(violations) => {
                write!(f, "INVALID, {} violations:", violations.len())?;
                violations
                    .iter()
                    .take(20)
                    .try_for_each(|violation| write!(f, "\n    {violation}"))
            }
        }
    }
}

/// Adds the request ids that the client library generated. Its holders have unique names, so the applied log
/// contains the id. An acquire that is not in the log had no effect.
///
/// Resumes share the name of their ticket, so only a token identifies them. One without a response gets an id that is not in
/// the log, and its grant counts as that of a client that records nothing.
fn fill_in_request_ids(operations: &mut [Operation], applied: &AppliedLog) {
    let mut known: HashMap<(&str, &str), &str> = HashMap::new();
    for (_, event) in &applied.events {
        if matches!(event.event.as_str(), "queued" | "granted") {
            known.insert((&event.resource, &event.holder), &event.request_id);
        }
    }
    let grants: HashMap<u64, _> = applied.grants.iter().map(|g| (g.token, g)).collect();
    for op in operations {
        let (resource, is_resume) = (op.resource.as_str(), op.ticket().is_some());
        let grant = op.grant().and_then(|granted| grants.get(&granted.token));
        if let Invocation::Acquire {
            holder, request_id, ..
        } = &mut op.invocation
            && request_id.is_empty()
        {
            let logged = match grant.filter(|it| it.resource == resource && it.holder == *holder) {
                Some(grant) => Some(grant.request_id.as_str()),
                None if is_resume => None,
                None => known.get(&(resource, holder.as_str())).copied(),
            };
            *request_id = logged.map_or_else(|| format!("{holder} for {resource}"), str::to_owned);
        }
    }
}

/// Adds the log indexes that responses of the JSON API lack. A grant that is not in the log keeps index 0.
fn fill_in_indexes(operations: &mut [Operation], applied: &AppliedLog) {
    let indexes: HashMap<u64, u64> = applied.grants.iter().map(|g| (g.token, g.index)).collect();
    for op in operations {
        if let Outcome::Granted(granted) = &mut op.outcome
            && granted.index == 0
        {
            granted.index = indexes.get(&granted.token).copied().unwrap_or(0);
        }
    }
}

/// Returns the grants from responses, followed by those that only the applied log contains. The latter include
/// acquires with an unknown outcome that took effect.
fn collect_grants(operations: &[Operation], applied: &AppliedLog) -> Vec<Grant> {
    let acquires: HashMap<&str, &Operation> = operations
        .iter()
        .filter_map(|op| Some((op.request_id()?, op)))
        .collect();
    let answered = operations.iter().filter_map(|op| {
        let (
            granted,
            Invocation::Acquire {
                holder,
                request_id,
                ttl,
                ..
            },
        ) = (op.grant()?, &op.invocation)
        else {
            return None;
        };
        Some(Grant {
            token: granted.token,
            resource: op.resource.clone(),
            holder: holder.clone(),
            request_id: request_id.clone(),
            invoked_at: Some(op.invoked_at),
            completed_at: op.completed_at,
            known_lease: (!granted.start_unknown).then_some(*ttl),
        })
    });
    let logged = applied.grants.iter().filter_map(|logged| {
        let acquire = acquires.get(logged.request_id.as_str());
        let answered =
            acquire.is_some_and(|op| op.grant().is_some_and(|g| g.token == logged.token));
        (!answered).then(|| Grant {
            token: logged.token,
            resource: logged.resource.clone(),
            holder: logged.holder.clone(),
            request_id: logged.request_id.clone(),
            invoked_at: acquire.map(|op| op.invoked_at),
            completed_at: None,
            known_lease: None,
        })
    });
    answered.chain(logged).collect()
}
