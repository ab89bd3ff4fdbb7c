//! The log that the cluster applied, merged from the audit logs of all nodes.
//!
//! The merge takes each index once, from any node. The HASH check verifies that all copies are equal.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use super::audit::{AuditEvent, AuditLine, NodeAudit, token_of};

/// A grant in the applied log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoggedGrant {
    pub token: u64,
    pub index: u64,
    pub resource: String,
    pub holder: String,
    pub request_id: String,
    /// The initial lease. It is shorter than the TTL if the grant came from the queue.
    pub lease: Duration,
    pub after_wait: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedRenewal {
    pub index: u64,
    pub ttl: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedExpiry {
    pub token: u64,
    pub index: u64,
    /// The number of renewals that the leader knew when it proposed the expiry.
    pub renewals_seen: u64,
    /// The number of renewals in the log before the expiry.
    pub renewals_applied: u64,
}

/// How a grant ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    Released,
    Revoked,
    Expired,
    Superseded,
}

/// The applied entries and their effects.
#[derive(Clone, Debug, Default)]
pub struct AppliedLog {
    pub grants: Vec<LoggedGrant>,
    pub expiries: Vec<LoggedExpiry>,
    /// The renewals of each token, in log order.
    pub renewals: HashMap<u64, Vec<LoggedRenewal>>,
    /// The end of each token's grant, with the index of the entry.
    pub ends: HashMap<u64, (EndReason, u64)>,
    /// By token: the entry that has begun a revocation, which then waited for the holder.
    pub pending_revocations: HashMap<u64, u64>,
    /// The number of effective releases by token.
    pub releases: HashMap<u64, u64>,
    /// The number of grants that ended because their holder acquired the resource again.
    pub superseded: u64,
    /// All events in log order, with the index of their entry.
    pub events: Vec<(u64, AuditEvent)>,
    /// The first applied index of each term.
    pub terms: BTreeMap<u64, u64>,
    pub entries: usize,
    /// Indexes in no audit log, because every node skipped them with a snapshot. Checks cannot judge what
    /// happened there.
    pub missing_indexes: Vec<u64>,
    pub last_index: u64,
}

impl AppliedLog {
    pub fn merge(audits: &[NodeAudit]) -> Self {
        let mut by_index: BTreeMap<u64, &AuditLine> = BTreeMap::new();
        for line in audits.iter().flat_map(|audit| &audit.lines) {
            if !line.is_load() {
                by_index.entry(line.index).or_insert(line);
            }
        }
        let mut log = Self::default();
        for (index, line) in by_index {
            log.missing_indexes.extend(log.last_index + 1..index);
            log.last_index = index;
            log.entries += 1;
            log.terms.entry(line.term).or_insert(index);
            for event in line.events() {
                log.apply(line, event);
                log.events.push((index, event.clone()));
            }
        }
        log
    }

    pub fn term_at(&self, index: u64) -> u64 {
        let term = self.terms.iter().rev().find(|(_, first)| **first <= index);
        term.map_or(0, |(term, _)| *term)
    }

    fn apply(&mut self, line: &AuditLine, event: &AuditEvent) {
        let (token, index) = (token_of(event), line.index);
        match event.event.as_str() {
            "granted" => self.grants.push(LoggedGrant {
                token,
                index,
                resource: event.resource.clone(),
                holder: event.holder.clone(),
                request_id: event.request_id.clone(),
                lease: Duration::from_millis(event.lease_ms),
                after_wait: event.after_wait == Some(true),
            }),
            "renewed" => {
                let ttl = Duration::from_millis(event.ttl_ms);
                let renewals = self.renewals.entry(token).or_default();
                renewals.push(LoggedRenewal { index, ttl });
            }
            "superseded" => {
                self.superseded += 1;
                self.ends.insert(token, (EndReason::Superseded, index));
            }
            "released" => {
                *self.releases.entry(token).or_default() += 1;
                self.ends.insert(token, (EndReason::Released, index));
            }
            "revocation_pending" => {
                self.pending_revocations.insert(token, index);
            }
            "revoked" => {
                // A pending revocation ends with the lease at the latest.
                if line.command.op == "expire" {
                    self.add_expiry(line, token);
                }
                self.ends.insert(token, (EndReason::Revoked, index));
            }
            "expired" => {
                self.add_expiry(line, token);
                self.ends.insert(token, (EndReason::Expired, index));
            }
            _ => {}
        }
    }

    fn add_expiry(&mut self, line: &AuditLine, token: u64) {
        let applied = self.renewals.get(&token).map_or(0, Vec::len);
        self.expiries.push(LoggedExpiry {
            token,
            index: line.index,
            renewals_seen: line.renewals_of(token),
            renewals_applied: applied as u64,
        });
    }
}

#[test]
fn each_index_counts_once_and_missing_ones_are_listed() {
    let entry = |index: u64, events: &str| {
        format!(
            r#"{{"kind":"entry","term":1,"index":{index},"hash":"h{index}","events":[{events}]}}"#
        )
    };
    let granted =
        r#"{"event":"granted","resource":"r","holder":"h","token":"65537","request_id":"1"}"#;
    let first = NodeAudit::parse(1, &[entry(1, granted), entry(1, granted)].join("\n"));
    let second = NodeAudit::parse(2, &[entry(1, granted), entry(4, "")].join("\n"));
    let log = AppliedLog::merge(&[first, second]);
    assert_eq!(log.grants.len(), 1);
    assert_eq!(
        (log.missing_indexes.len(), log.last_index, log.entries),
        (2, 4, 2)
    );
    assert_eq!((log.term_at(1), log.term_at(9)), (1, 1));
}
