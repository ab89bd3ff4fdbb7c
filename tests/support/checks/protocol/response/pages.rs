//! The responses to reads with pages. A page token is opaque, so the earlier pages say where a page must begin.

use std::{cmp::Reverse, fmt::Debug};

use fencepost_proto::v1::{self, grant_record::Start};

use super::{View, same};
use crate::{
    checks::protocol::{Verdict, require, state::GrantRecord},
    history::calls::Response,
};

const DEFAULT_PAGE_SIZE: usize = 100;

impl View<'_> {
    pub(super) fn list(&self, sent: &v1::ListRequest, got: &v1::ListResponse) -> Verdict {
        let names = got.grants.iter().map(|grant| &grant.resource).collect();
        page(
            names,
            &got.next_page_token,
            self.unlisted(&sent.prefix),
            sent.page_size,
        )?;
        let mut grants = got.grants.iter();
        grants.try_for_each(|grant| self.grant(Some(grant), &grant.resource))
    }

    pub(super) fn list_locks(
        &self,
        sent: &v1::ListLocksRequest,
        got: &v1::ListLocksResponse,
    ) -> Verdict {
        let names = got.locks.iter().map(|lock| &lock.resource).collect();
        page(
            names,
            &got.next_page_token,
            self.unlisted(&sent.prefix),
            sent.page_size,
        )?;
        got.locks.iter().try_for_each(|lock| self.lock(lock))
    }

    /// The held resources after those of the earlier pages.
    fn unlisted(&self, prefix: &str) -> Vec<&String> {
        let last = self.earlier_pages.iter().rev().find_map(|page| match page {
            Response::List(page) => Some(&page.grants.last()?.resource),
            Response::ListLocks(page) => Some(&page.locks.last()?.resource),
            _ => None,
        });
        let names = self.state.grants.keys();
        names
            .filter(|name| name.starts_with(prefix) && Some(*name) > last)
            .collect()
    }

    pub(super) fn list_contended(
        &self,
        sent: &v1::ListContendedRequest,
        got: &v1::ListContendedResponse,
    ) -> Verdict {
        let rank = |lock: &v1::Lock| (Reverse(lock.queue), lock.resource.clone());
        let has_prefix = |name: &&String| name.starts_with(&sent.prefix);
        let names = self.state.queues.keys().filter(has_prefix);
        let all = names.map(|name| (Reverse(self.state.queue_len(name)), name.clone()));
        let mut all: Vec<_> = all.filter(|(queue, _)| queue.0 > 0).collect();
        let counts = v1::LockCounts {
            held: self.state.grants.keys().filter(has_prefix).count() as u64,
            held_is_partial: false,
            contended: all.len() as u64,
            waiters: all.iter().map(|(queue, _)| u64::from(queue.0)).sum(),
        };
        same(&got.counts, &Some(counts))?;
        if let Some(Response::ListContended(earlier)) = self.earlier_pages.last() {
            let last = earlier.locks.last().map(rank);
            all.retain(|it| Some(it) > last.as_ref());
        }
        all.sort();
        let listed = got.locks.iter().map(rank).collect();
        page(listed, &got.next_page_token, all, sent.page_size)?;
        got.locks.iter().try_for_each(|lock| self.lock(lock))
    }

    pub(super) fn describe(
        &self,
        sent: &v1::DescribeRequest,
        got: &v1::DescribeResponse,
    ) -> Verdict {
        let lock = got.lock.as_ref().ok_or("no lock")?;
        same(&lock.resource, &sent.resource)?;
        self.lock(lock)?;
        // Each waiter of the earlier pages, as it was in the model at that time.
        let mut listed = Vec::new();
        for earlier in self.earlier_pages {
            if let (Response::Describe(page), Some(header)) = (earlier, earlier.header()) {
                let queue = self
                    .history
                    .state(header.applied_index)
                    .queue(&sent.resource);
                let is_listed = |holder| page.waiters.iter().any(|it| it.holder == holder);
                listed.extend(queue.iter().filter(|it| is_listed(it.holder.as_str())));
            }
        }
        let queue = self.state.queue(&sent.resource);
        let first = got.waiters.first();
        let start = first.map_or(queue.len(), |it| (it.position as usize).saturating_sub(1));
        let (before, rest) = queue.split_at(start.min(queue.len()));
        let mut before = before.iter();
        let is_complete = before.all(|waiter| listed.iter().any(|it| it.holder == waiter.holder));
        require(is_complete, "a waiter was skipped")?;
        let holders = got.waiters.iter().map(|waiter| &waiter.holder).collect();
        let unlisted = rest.iter().map(|waiter| &waiter.holder).collect();
        page(holders, &got.next_page_token, unlisted, sent.page_size)?;
        for ((got, waiter), position) in got.waiters.iter().zip(rest).zip(start + 1..) {
            let is_repeated = listed.iter().any(|it| it.request == waiter.request);
            require(
                !is_repeated || waiter.is_replacement,
                "a waiter was listed twice",
            )?;
            let fields = (got.position as usize, got.queued_at_unix_ms, got.ttl_ms);
            same(&fields, &(position, waiter.queued_at_ms, waiter.ttl_ms))?;
            self.remaining(got.remaining_ms, waiter.index, waiter.wait_ms)?;
        }
        Ok(())
    }

    /// The leader may lack what happened before a snapshot, but must then say that its list is not complete.
    pub(super) fn past_grants(
        &self,
        sent: &v1::HistoryRequest,
        got: &v1::HistoryResponse,
    ) -> Verdict {
        require(
            got.grants.len() <= page_size(sent.page_size),
            "the page is too long",
        )?;
        let may_lack = |index: u64| {
            got.complete_since_unix_ms > 0
                && self
                    .history
                    .has_skipped(None, index - 1, self.call.closed_at)
        };
        let mut records = got.grants.iter().peekable();
        for grant in self.unlisted_grants(sent) {
            let end = grant.end_by(self.index);
            let record = records.next_if(|record| record.token == Some(grant.token));
            let is_too_new = (1..grant.granted_at_ms).contains(&sent.until_unix_ms);
            let Some(record) = record else {
                if is_too_new {
                    continue;
                }
                let is_lost = end
                    .and(grant.end.as_ref())
                    .is_some_and(|(at, _)| may_lack(*at));
                let may_end = is_lost || !got.next_page_token.is_empty();
                require(may_end, &format!("{} is missing", grant.token.value))?;
                break;
            };
            same(
                &(&record.holder, record.end.as_ref()),
                &(&grant.holder, end),
            )?;
            let live = self.state.grant(grant.token.value);
            let pending = live.and_then(|live| live.message.revocation.as_ref());
            same(&record.pending_revocation.as_ref(), &pending)?;
            let is_right = match record.start.ok_or("no start")? {
                Start::GrantedAtUnixMs(at) => at == grant.granted_at_ms && !is_too_new,
                Start::GrantedBeforeUnixMs(_) => may_lack(grant.token.index),
            };
            require(
                is_right,
                &format!("the start of {} is wrong", grant.token.value),
            )?;
        }
        same(&records.next(), &None)
    }

    /// The grants after those of the earlier pages, the newest first, back to `since_unix_ms`.
    fn unlisted_grants(&self, sent: &v1::HistoryRequest) -> impl Iterator<Item = &GrantRecord> {
        let last = self.earlier_pages.iter().rev().find_map(|page| match page {
            Response::History(page) => page.grants.last()?.token,
            _ => None,
        });
        let older = self
            .history
            .model
            .grants
            .range(..last.map_or(u64::MAX, |it| it.value));
        older
            .rev()
            .map(|(_, grant)| grant)
            .filter(|grant| grant.resource == sent.resource && grant.token.index <= self.index)
            .take_while(|grant| {
                let end = grant.end_by(self.index);
                end.is_none_or(|end| end.at_unix_ms >= sent.since_unix_ms)
            })
    }
}

/// A page has the first of the unlisted items, and a token exactly if it leaves some out.
fn page<T: PartialEq + Debug>(got: Vec<T>, next: &str, unlisted: Vec<T>, size: u32) -> Verdict {
    let is_right = unlisted.starts_with(&got)
        && got.len() <= page_size(size)
        && got.is_empty() == unlisted.is_empty()
        && next.is_empty() == (got.len() == unlisted.len());
    match is_right {
        true => Ok(()),
        false => Err(format!("expected a page of {unlisted:?}")),
    }
}

fn page_size(requested: u32) -> usize {
    match requested {
        0 => DEFAULT_PAGE_SIZE,
        size => size as usize,
    }
}
