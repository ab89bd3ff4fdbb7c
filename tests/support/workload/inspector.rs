//! Readers that use all reads of the protocol, with filters and small pages. Each stays with one node, so followers
//! and deposed leaders also get reads.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::{self, watch_request::What};

use super::{
    caller::Caller,
    client::RunState,
    long_waiters,
    requester::{HOLDERS, RESOURCES},
};
use crate::{
    history::calls::{Request, Response},
    rng::Rng,
};

const PREFIXES: [&str; 6] = ["", "", "any/", "any/a", "resource-", "resource-1"];

const PAGES_MAX: usize = 4;

pub struct Inspector {
    caller: Caller,
    rng: Rng,
    timeout: Duration,
    /// The position of the last response.
    cursor: Option<v1::Cursor>,
    /// The leader's wall clock in a recent response.
    now_ms: u64,
    /// A token that a recent response showed as live. It stays live at a deposed leader.
    seen_token: u64,
}

impl Inspector {
    pub fn new(caller: Caller, rng: Rng, timeout: Duration) -> Self {
        Self {
            caller,
            rng,
            timeout,
            cursor: None,
            now_ms: 0,
            seen_token: 0,
        }
    }

    /// Runs until [`RunState::stop`] is set.
    pub async fn run(mut self, state: RunState) {
        while !state.stop.load(Ordering::Relaxed) {
            state.load.pause(self.rng.millis(10, 80)).await;
            let mut request = self.next_request(&state);
            let limit = match request {
                // The history has only the end of a watch, so QUORUM needs some that end at once.
                Request::Watch(_) if self.rng.percent(25) => self.rng.millis(2, 15),
                Request::Watch(_) if self.rng.percent(80) => self.rng.millis(50, 300),
                Request::Watch(_) => self.rng.millis(300, 1_200),
                _ => self.timeout,
            };
            for _ in 0..PAGES_MAX {
                let Some(response) = self.caller.call(request.clone(), limit).await else {
                    break;
                };
                self.learn(&response);
                if !turn_page(&mut request, response) {
                    break;
                }
                // Queues move between the pages.
                tokio::time::sleep(self.rng.millis(0, 100)).await;
            }
        }
    }

    fn next_request(&mut self, state: &RunState) -> Request {
        let rng = &mut self.rng;
        let resource = match rng.percent(60) {
            true if rng.percent(30) => long_waiters::HELD.to_owned(),
            true => (*rng.pick(&RESOURCES)).to_owned(),
            false => state.load.random_resource(rng),
        };
        let (prefix, page_size) = (
            (*rng.pick(&PREFIXES)).to_owned(),
            *rng.pick(&[0, 0, 1, 1, 2, 3]),
        );
        let page_token = String::new();
        match rng.below(21) {
            0..3 => self.inspect(resource, state),
            3..6 => self.list(prefix, page_size, state),
            6..8 => v1::ListLocksRequest {
                prefix,
                page_size,
                page_token,
            }
            .into(),
            8..10 => v1::ListContendedRequest {
                prefix,
                page_size,
                page_token,
            }
            .into(),
            10..13 => v1::DescribeRequest {
                resource,
                page_size,
                page_token,
            }
            .into(),
            13..15 => {
                let mut time =
                    || self.now_ms.saturating_sub(rng.below(3_000)) * u64::from(rng.percent(30));
                let (since_unix_ms, until_unix_ms) = (time(), time());
                v1::HistoryRequest {
                    resource,
                    page_size,
                    page_token,
                    since_unix_ms,
                    until_unix_ms,
                }
                .into()
            }
            15..17 => v1::HighWaterRequest { resource }.into(),
            17 => v1::StatusRequest {}.into(),
            // A node that has not applied the grant yet must not call its token unissued.
            18 => {
                let Some((resource, token)) = state.tokens.pick(rng) else {
                    return v1::StatusRequest {}.into();
                };
                let issuer = "fencepost".into();
                v1::ReportRequest {
                    issuer,
                    resource,
                    token,
                }
                .into()
            }
            _ if rng.percent(50) => self.watch(What::Resource(resource)),
            _ => self.watch(What::Prefix(prefix)),
        }
    }

    fn inspect(&mut self, resource: String, state: &RunState) -> Request {
        Request::Inspect(v1::InspectRequest {
            resource,
            holder: (*self.rng.pick(&HOLDERS)).into(),
            after_token: self.after_token(state),
        })
    }

    fn list(&mut self, prefix: String, page_size: u32, state: &RunState) -> Request {
        Request::List(v1::ListRequest {
            prefix,
            page_size,
            page_token: String::new(),
            after_token: self.after_token(state),
        })
    }

    /// The tokens of the holders come from any node, so a deposed leader lacks the newest.
    fn after_token(&mut self, state: &RunState) -> u64 {
        match self.rng.below(4) {
            0 => self.seen_token,
            1 => state
                .tokens
                .pick(&mut self.rng)
                .map_or(0, |(_, token)| token),
            _ => 0,
        }
    }

    /// From now, from the last response, from an earlier entry, or from a cursor that this cluster has not returned.
    fn watch(&mut self, what: What) -> Request {
        let mut after = self.cursor.clone().filter(|_| self.rng.percent(50));
        if let Some(after) = &mut after {
            match self.rng.below(10) {
                0 => after.index += 1_000_000,
                1 => after.cluster_id = "0123456789abcdef".repeat(2),
                2..6 => after.index = after.index.saturating_sub(self.rng.below(30)),
                _ => {}
            }
        }
        Request::Watch(v1::WatchRequest {
            what: Some(what),
            after,
            renewals: self.rng.percent(50),
            pending_revocations: self.rng.percent(50),
            progress_ms: *self.rng.pick(&[0, 100]),
        })
    }

    fn learn(&mut self, response: &Response) {
        if let Some(header) = response.header().filter(|it| it.applied_index > 0) {
            self.cursor = Some(v1::Cursor {
                cluster_id: header.cluster_id.clone(),
                index: header.applied_index,
            });
        }
        if let Response::Describe(page) = response {
            self.now_ms = page.now_unix_ms;
        }
        if let Response::List(page) = response {
            let tokens = page.grants.iter().filter_map(|grant| grant.token);
            let newest = tokens.map(|token| token.value).max();
            self.seen_token = newest.unwrap_or(self.seen_token);
        }
    }
}

/// Makes the request ask for the next page. Returns whether there is one.
fn turn_page(request: &mut Request, response: Response) -> bool {
    let (token, next) = match (request, response) {
        (Request::List(sent), Response::List(got)) => (&mut sent.page_token, got.next_page_token),
        (Request::ListLocks(sent), Response::ListLocks(got)) => {
            (&mut sent.page_token, got.next_page_token)
        }
        (Request::ListContended(sent), Response::ListContended(got)) => {
            (&mut sent.page_token, got.next_page_token)
        }
        (Request::Describe(sent), Response::Describe(got)) => {
            (&mut sent.page_token, got.next_page_token)
        }
        (Request::History(sent), Response::History(got)) => {
            (&mut sent.page_token, got.next_page_token)
        }
        _ => return false,
    };
    *token = next;
    !token.is_empty()
}
