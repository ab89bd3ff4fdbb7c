//! The second pass over the list: revokes the grants that the first has counted, and records each outcome.

use std::cell::Cell;

use fencepost::{Client, Error, LiveGrant, RevokeOutcome};
use fencepost_core::limits::LIVE_GRANTS_MAX;
use fencepost_core::resource::RevokeReason;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::Serialize;

use super::scan::Scan;
use super::selection::Selection;
use super::survey::Survey;
use crate::os::stop_signals::StopSignals;
use crate::output::console::{ProgressLine, pluralize};

/// What has become of the listed grants. The sum of the fields is their number, at any time.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Tally {
    pub(super) revoked: u64,
    /// Ended in another way since they were listed.
    pub(super) already_ended: u64,
    /// The call is in flight, or has failed and may have had an effect.
    pub(super) unknown: u64,
    /// No call was made, or it had no effect.
    pub(super) left: u64,
}

impl Tally {
    pub(super) fn new(listed: u64) -> Self {
        Self {
            left: listed,
            ..Self::default()
        }
    }

    pub(super) fn may_have_had_effect(self) -> bool {
        self.revoked + self.unknown > 0
    }

    fn after_sending(mut self) -> Self {
        self.left -= 1;
        self.unknown += 1;
        self
    }

    fn after_answer(mut self, answer: &Result<RevokeOutcome, Error>) -> Self {
        self.unknown -= 1;
        *match answer {
            Ok(RevokeOutcome::Revoked) => &mut self.revoked,
            Ok(RevokeOutcome::Ended(_) | RevokeOutcome::Unknown) => &mut self.already_ended,
            Err(error) if error.can_have_had_effect() => &mut self.unknown,
            Err(_) => &mut self.left,
        } += 1;
        self
    }

    /// Counts the grants that a complete pass no longer found.
    fn after_last_page(mut self) -> Self {
        self.already_ended += std::mem::take(&mut self.left);
        self
    }
}

/// Why the command has stopped early.
pub(super) enum Stop {
    /// With the exit code of the signal.
    Signal(u8),
    Failed(Error),
    /// A pass has given up, because the list kept growing.
    CutShort,
}

pub(super) struct Sweep<'a> {
    pub(super) client: &'a Client,
    pub(super) selection: &'a Selection,
    pub(super) reason: Option<&'a RevokeReason>,
    pub(super) calls_max: usize,
    pub(super) tally: &'a Cell<Tally>,
}

impl Sweep<'_> {
    /// Revokes the grants that `survey` has counted up to `bound`.
    pub(super) async fn run(
        &self,
        survey: &Survey,
        bound: u64,
        signals: &mut StopSignals,
    ) -> Result<(), Stop> {
        let mut scan = Scan::new(self.selection.prefix(), bound, LIVE_GRANTS_MAX);
        // The first pass may have given up, and has then not counted the names after this one.
        let is_counted = |grant: &LiveGrant| Some(&grant.resource) <= survey.last.as_ref();
        while self.tally.get().left > 0 {
            let page = tokio::select! {
                biased;
                code = signals.recv() => return Err(Stop::Signal(code)),
                page = scan.next(self.client) => page.map_err(Stop::Failed)?,
            };
            let mut page = match page {
                Some(page) => page,
                None if scan.is_cut_short() => return Err(Stop::CutShort),
                None => break,
            };
            let ends = [page.older.last(), page.newer.last()];
            let is_last = !ends.into_iter().flatten().all(is_counted);
            page.older
                .retain(|grant| is_counted(grant) && self.selection.has_holder(&grant.holder));
            self.revoke_all(&page.older, signals).await?;
            if is_last {
                break;
            }
        }
        self.tally.update(Tally::after_last_page);
        Ok(())
    }

    /// After a failure or a signal, starts no further call, but waits for the outcomes of those in flight. Another signal
    /// ends that wait.
    async fn revoke_all(
        &self,
        grants: &[LiveGrant],
        signals: &mut StopSignals,
    ) -> Result<(), Stop> {
        let (mut grants, mut calls) = (grants.iter(), FuturesUnordered::new());
        let mut stop = None;
        loop {
            while stop.is_none()
                && calls.len() < self.calls_max
                && self.tally.get().left > 0
                && let Some(grant) = grants.next()
            {
                self.tally.update(Tally::after_sending);
                let token = grant.token.value();
                calls.push(self.client.revoke(&grant.resource, token, self.reason));
            }
            if calls.is_empty() {
                return stop.map_or(Ok(()), Err);
            }
            tokio::select! {
                biased;
                code = signals.recv() => {
                    if let Some(stop) = stop {
                        return Err(stop);
                    }
                    stop = Some(Stop::Signal(code));
                    let calls = pluralize(calls.len(), "call");
                    ProgressLine::default().show(format!(
                        "Stopping after {calls} in flight. Press Ctrl-C again to stop at once."
                    ));
                }
                Some(answer) = calls.next() => {
                    self.tally.update(|tally| tally.after_answer(&answer));
                    stop = stop.or(answer.err().map(Stop::Failed));
                }
            }
        }
    }
}
