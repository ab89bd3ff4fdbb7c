//! RESPONSE: each response shows the state of the model at the index in its header, in all its fields. No two
//! responses name different leaders for one term.
//!
//! FRESH checks that this index is recent enough. Together they make all calls linearizable in the order of the log.

mod guard;
mod pages;
mod reads;
mod revocations;
mod watch;
mod writes;

use std::{collections::HashMap, fmt::Debug, time::Duration};

use fencepost_proto::v1::ResponseHeader;

use super::{CallHistory, Verdict, require, state::State};
use crate::{
    checks::CheckResult,
    history::calls::{Call, Request, Response},
};

pub(super) use watch::watched_events;

/// The name of the issuer in all runs.
const ISSUER: &str = "fencepost";

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let (mut leaders, mut listings) = (HashMap::new(), HashMap::<u32, Vec<&Response>>::new());
    history.check_calls(|call| {
        let response = call.response()?;
        let pages = listings.entry(call.client_id).or_default();
        if call.request.page_token().is_empty() {
            pages.clear();
        }
        let verdict = check_header(history, call, response.header(), &mut leaders);
        let verdict = verdict.and_then(|index| {
            let view = View {
                history,
                call,
                index,
                state: history.state(index),
                earlier_pages: pages,
            };
            view.check(response)
        });
        pages.push(response);
        Some(verdict)
    })
}

/// Returns the applied index. `leaders` has the node ids that were named so far, by term.
fn check_header(
    history: &CallHistory<'_>,
    call: &Call,
    header: Option<&ResponseHeader>,
    leaders: &mut HashMap<u64, u64>,
) -> Result<u64, String> {
    let header = header.ok_or("no header")?;
    let index = header.applied_index;
    let is_applied = index <= history.applied_at_most(call.closed_at);
    require(is_applied, "no node had applied this index")?;
    same(&header.issuer.as_str(), &ISSUER)?;
    // A blank node has no cluster, and its id may still change.
    if index == 0 {
        return Ok(index);
    }
    same(&header.cluster_id.as_str(), &history.cluster_id)?;
    if let Some(leader) = &header.leader {
        let known = leaders.entry(leader.term).or_insert(leader.node_id);
        require(*known == leader.node_id, "this term has another leader")?;
    }
    // A node that has never applied an entry has no audit line with its id.
    let starts = history.loads.iter();
    let mut places = starts
        .filter(|(_, line)| line.node_id == Some(header.node_id))
        .peekable();
    let is_own = places.peek().is_none() || places.any(|(node, _)| *node == call.node);
    require(is_own, "the header names another node")?;
    Ok(index)
}

/// A call, and the state that its response claims to show.
struct View<'a> {
    history: &'a CallHistory<'a>,
    call: &'a Call,
    index: u64,
    state: &'a State,
    /// The responses since the first page of this listing. A client reads one listing at a time.
    earlier_pages: &'a [&'a Response],
}

impl View<'_> {
    fn check(&self, response: &Response) -> Verdict {
        match (&self.call.request, response) {
            (Request::Acquire(sent), Response::Acquire(got)) => self.acquire(sent, got),
            (Request::Resume(sent), Response::Resume(got)) => self.resume(sent, got),
            (Request::Withdraw(sent), Response::Withdraw(got)) => self.withdraw(sent, got),
            (Request::Renew(sent), Response::Renew(got)) => self.renew(sent, got),
            (Request::Release(sent), Response::Release(got)) => self.release(sent, got),
            (Request::Revoke(sent), Response::Revoke(got)) => self.revoke(sent, got),
            (Request::BeginRevocation(sent), Response::BeginRevocation(got)) => {
                self.begin_revocation(sent, got)
            }
            (Request::RaiseFloor(sent), Response::RaiseFloor(got)) => self.raise_floor(sent, got),
            (Request::Inspect(sent), Response::Inspect(got)) => self.inspect(sent, got),
            (Request::Status(_), Response::Status(got)) => self.status(got),
            (Request::List(sent), Response::List(got)) => self.list(sent, got),
            (Request::ListLocks(sent), Response::ListLocks(got)) => self.list_locks(sent, got),
            (Request::ListContended(sent), Response::ListContended(got)) => {
                self.list_contended(sent, got)
            }
            (Request::Describe(sent), Response::Describe(got)) => self.describe(sent, got),
            (Request::History(sent), Response::History(got)) => self.past_grants(sent, got),
            (Request::Admit(sent), Response::Admit(got)) => self.admit(sent, got),
            (Request::HighWater(sent), Response::HighWater(got)) => {
                same(&got.mark.as_ref(), &self.state.marks.get(&sent.resource))
            }
            (Request::Report(sent), Response::Report(got)) => self.report(sent, got),
            (Request::Watch(sent), Response::Watch(got)) => self.watch(sent, got),
            _ => Err("the response belongs to another method".into()),
        }
    }

    /// The states that a node can have read after the one in the header, and this one.
    fn later_states(&self) -> impl Iterator<Item = &State> {
        let last = self.history.applied_at_most(self.call.closed_at);
        (self.index..=last).map(|index| self.history.state(index))
    }

    /// Judges the rest of a lease or a wait that the entry `began` has started. Each node counts from when it applied
    /// or loaded the entry, and the response does not say which node has counted.
    fn remaining(&self, got_ms: u64, began: u64, length_ms: u64) -> Verdict {
        let (history, call) = (self.history, self.call);
        let loads = history.loads.iter().filter(|(_, line)| line.index >= began);
        let starts = loads.map(|(_, line)| &line.seen_at);
        let starts = starts.chain(&history.applications[&began]);
        let until = call.closed_at + history.circumstances.resolution;
        let latest = *starts.filter(|at| **at <= until).max().unwrap_or(&until);
        let (got, length) = (
            Duration::from_millis(got_ms),
            Duration::from_millis(length_ms),
        );
        // For the rates of the clocks, the margin for them, and rounding.
        let slack = length / 200 + Duration::from_millis(3);
        let least = (history.not_before(began) + length).saturating_sub(call.closed_at + slack);
        let most = (latest + length + slack).saturating_sub(call.sent_at);
        match (least..=most.min(length)).contains(&got) {
            true => Ok(()),
            false => Err(format!("{least:?} to {most:?} of {length:?} remained")),
        }
    }
}

fn same<T: PartialEq + Debug>(got: &T, expected: &T) -> Verdict {
    match got == expected {
        true => Ok(()),
        false => Err(format!("expected {expected:?}")),
    }
}
