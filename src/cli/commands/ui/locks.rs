//! Reads locks, their queues and their recent grants.

use std::collections::BTreeSet;

use fencepost::{Client, Error, GrantRecord, GrantStart, LiveGrant, Lock, LockDetails};
use fencepost_core::resource::ResourceName;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::output::json::RevocationJson;
use crate::session::page_size;
use crate::session::parts::{
    CallerState, CallerTable, Parts, Whole, is_waiting, may_read_only_parts, unreadable_note,
};
use crate::session::permissions::may_read;
use crate::session::shared_lock::{SharedGrants, lock_of};
use crate::text::duration::millis;

/// The length of each list on the page.
const PAGE_SIZE: u32 = 100;

/// The cluster lists locks by name, so the search for the oldest must read them all. An open page repeats it.
const SEARCHED_MAX: usize = 10_000;

/// With more grants, the timeline becomes unreadable.
const GRANTS_MAX: usize = 50;

/// Returns a page of locks by name. Those with the longest queues are at the top of the first page, and on no other.
pub(super) async fn list(
    client: &Client,
    prefix: &str,
    page: Option<&str>,
) -> Result<Value, Error> {
    let is_first = page.is_none();
    let (contended, mut by_name) = tokio::try_join!(
        client.contended(prefix, PAGE_SIZE, None),
        client.locks(prefix, PAGE_SIZE, page),
    )?;
    let is_new = |lock: &Lock| {
        contended
            .locks
            .iter()
            .all(|other| other.resource != lock.resource)
    };
    if !is_first && by_name.next.is_some() && !by_name.locks.iter().any(is_new) {
        // This page would be empty, although more locks follow.
        by_name = client
            .locks(prefix, PAGE_SIZE, by_name.next.as_deref())
            .await?;
    }
    let first = if is_first { &contended.locks[..] } else { &[] };
    let shown: Vec<_> = first
        .iter()
        .chain(by_name.locks.iter().filter(|lock| is_new(lock)))
        .collect();
    let listed = Listed {
        prefix,
        locks: &by_name.locks,
        is_first,
        is_last: by_name.next.is_none(),
    };
    Ok(json!({
        "prefix": prefix,
        "locks": listed.rows(client, &shown, by_name.now_unix_ms).await?,
        "next": by_name.next,
        "counts": {
            "held": contended.counts.held,
            "held_is_partial": contended.counts.held_is_partial,
            "contended": contended.counts.contended,
        },
    }))
}

/// Returns the locks that have been held the longest, among the first [`SEARCHED_MAX`] by name.
pub(super) async fn oldest(client: &Client, prefix: &str) -> Result<Value, Error> {
    let mut page = client.locks(prefix, page_size(), None).await?;
    let mut locks = std::mem::take(&mut page.locks);
    while page.next.is_some() && locks.len() < SEARCHED_MAX {
        page = client
            .locks(prefix, page_size(), page.next.as_deref())
            .await?;
        locks.append(&mut page.locks);
    }
    let mut shown: Vec<_> = locks.iter().collect();
    shown.sort_by_key(|lock| lock.grant.as_ref().map(|grant| grant.token.value()));
    shown.truncate(PAGE_SIZE as usize);
    let listed = Listed {
        prefix,
        locks: &locks,
        is_first: true,
        is_last: page.next.is_none(),
    };
    Ok(json!({
        "prefix": prefix,
        "locks": listed.rows(client, &shown, page.now_unix_ms).await?,
        "next": null,
        "counts": {
            "held": locks.len(),
            "held_is_partial": page.next.is_some(),
            "contended": locks.iter().filter(|lock| lock.queue > 0).count(),
        },
    }))
}

/// Consecutive locks with one prefix, sorted by name.
struct Listed<'a> {
    prefix: &'a str,
    locks: &'a [Lock],
    is_first: bool,
    is_last: bool,
}

impl Listed<'_> {
    /// Returns the rows of `shown`. Whether a holder of a shared lock waits depends on the other side, which takes
    /// further reads if the list may lack it.
    async fn rows(
        &self,
        client: &Client,
        shown: &[&Lock],
        now_unix_ms: u64,
    ) -> Result<Value, Error> {
        let mut unlisted: BTreeSet<_> = shown
            .iter()
            .filter_map(|lock| Some(lock_of(&lock.resource)?.0))
            .filter(|name| !self.has_all(&format!("{name}/")))
            .collect();
        if !unlisted.is_empty() {
            let identity = client.who_am_i().await?;
            unlisted.retain(|name| may_read(identity.as_ref(), &format!("{name}/")));
        }
        let further =
            try_join_all(unlisted.iter().map(|name| SharedGrants::read(client, name))).await?;
        let waits = |grant: &LiveGrant| {
            let listed = self.locks.iter().filter_map(|lock| lock.grant.as_ref());
            is_waiting(
                grant,
                listed.chain(further.iter().flat_map(SharedGrants::all)),
            )
        };
        Ok(shown
            .iter()
            .map(|one| lock(one, now_unix_ms, waits))
            .collect())
    }

    /// Returns whether the list has all held locks whose names start with `start`.
    fn has_all(&self, start: &str) -> bool {
        let [first, last] =
            [self.locks.first(), self.locks.last()].map(|lock| lock.map(|it| it.resource.as_str()));
        start.starts_with(self.prefix)
            && (self.is_first || first.is_some_and(|name| name < start))
            && (self.is_last || last.is_some_and(|name| name > start && !name.starts_with(start)))
    }
}

/// Returns a lock with the semaphore and the shared lock of its name, and with the one that it is a part of. The notes
/// say which of these the caller may not read.
pub(super) async fn details(client: &Client, resource: &ResourceName) -> Result<Value, Error> {
    let identity = client.who_am_i().await?;
    let identity = identity.as_ref();
    let own = match may_read_only_parts(identity, resource) {
        true => None,
        false => Some(client.describe(resource, PAGE_SIZE, None).await?),
    };
    let parts = Parts::read(client, identity, resource).await?;
    let whole = Whole::of(resource);
    let siblings = match &whole {
        Some(whole) => whole.read(client, identity).await?,
        None => Parts::default(),
    };
    let others_in_use = parts.others_in_use(own.as_ref().and_then(|it| it.parts_in_use));
    let notes = [
        own.is_none()
            .then(|| "You may not read the ordinary lock of this name.".to_owned()),
        whole.and_then(|it| it.unreadable_note(identity)),
        unreadable_note(identity, resource, others_in_use),
    ];
    let tables = parts.tables().chain(siblings.tables());
    Ok(json!({
        "lock": own.map(|it| lock_with_waiters(&it, &siblings)),
        "tables": tables.map(|it| caller_table(&it)).collect::<Value>(),
        "notes": notes.into_iter().flatten().collect::<Value>(),
    }))
}

fn lock_with_waiters(details: &LockDetails, siblings: &Parts) -> Value {
    let waiters = details.waiters.iter().map(|waiter| {
        json!({
            "position": waiter.position,
            "holder": waiter.holder.as_str(),
            "waited_ms": details.now_unix_ms.saturating_sub(waiter.queued_at_unix_ms),
            "remaining_ms": millis(waiter.remaining),
        })
    });
    let waits = |grant: &LiveGrant| {
        let rows = siblings.tables().flat_map(|table| table.rows);
        is_waiting(grant, rows.filter_map(|row| row.grant))
    };
    let mut json = lock(&details.lock, details.now_unix_ms, waits);
    json["waiters"] = waiters.collect();
    json
}

fn caller_table(table: &CallerTable<'_>) -> Value {
    let callers = table.rows.iter().take(PAGE_SIZE as usize).map(|caller| {
        let revocation = caller.grant.and_then(|live| live.revocation.as_ref());
        json!({
            "state": caller.state.as_str(),
            "part": caller.part,
            "holder": caller.holder.as_str(),
            "age_ms": caller.age_ms,
            "resource": caller.grant.map(|live| live.resource.as_str()),
            "revocation": revocation.map(RevocationJson::new),
        })
    });
    let states = table.rows.iter().map(|caller| caller.state);
    let waiters = states
        .filter(|state| matches!(state, CallerState::Waiting | CallerState::Queued))
        .count();
    json!({
        "kind": table.kind.as_str(),
        "name": table.name.as_str(),
        "callers": callers.collect::<Value>(),
        "holders": table.rows.len() - waiters,
        "waiters": waiters,
    })
}

pub(super) async fn history(client: &Client, resource: &ResourceName) -> Result<Value, Error> {
    let history = client.history(resource, 0, GRANTS_MAX).await?;
    Ok(json!({
        "grants": history.grants.iter().map(record).collect::<Value>(),
        "more": history.more,
        "complete_since_unix_ms": history.complete_since_unix_ms,
        "now_unix_ms": history.now_unix_ms,
    }))
}

fn lock(lock: &Lock, now_unix_ms: u64, waits: impl Fn(&LiveGrant) -> bool) -> Value {
    json!({
        "resource": lock.resource.as_str(),
        "grant": lock.grant.as_ref().map(|live| grant(live, now_unix_ms)),
        "is_waiting": lock.grant.as_ref().is_some_and(waits),
        "whole": Whole::of(&lock.resource).map(|it| it.name.to_string()),
        "queue": lock.queue,
    })
}

fn grant(grant: &LiveGrant, now_unix_ms: u64) -> Value {
    json!({
        "holder": grant.holder.as_str(),
        "token": grant.token.to_string(),
        "ttl_ms": grant.ttl.as_ms(),
        "remaining_ms": millis(grant.remaining),
        "renewals": grant.renewals,
        "granted_at_unix_ms": grant.granted_at_unix_ms,
        "held_ms": now_unix_ms.saturating_sub(grant.granted_at_unix_ms),
        "revocation": grant.revocation.as_ref().map(RevocationJson::new),
        "finished": grant.is_finished,
    })
}

fn record(record: &GrantRecord) -> Value {
    let (GrantStart::At(from) | GrantStart::Before(from)) = record.from;
    let end = record.end.as_ref().map(|end| {
        json!({
            "at_unix_ms": end.at_unix_ms,
            "how": end.how.as_str(),
            "reason": end.reason,
            "operator": end.operator,
        })
    });
    json!({
        "holder": record.holder.as_str(),
        "token": record.token.to_string(),
        "from_unix_ms": from,
        "began_earlier": matches!(record.from, GrantStart::Before(_)),
        "end": end,
    })
}
