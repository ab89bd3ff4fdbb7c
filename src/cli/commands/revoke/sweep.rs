//! The second pass over the list: revokes the grants that the first has counted, and records each outcome.

use std::cell::Cell;

use fencepost::{Client, Error, LiveGrant, RevokeOutcome, RevokeReport};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::Serialize;

use super::listed::ListedGrants;
use super::revoker::Revoker;
use super::wait::{Pending, WaitEnd};
use crate::os::stop_signals::StopSignals;
use crate::output::console::{ProgressLine, pluralize};

/// What has become of the listed grants. The sum of the four counts is their number, at any time.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Tally {
    pub(super) revoked: u64,
    /// Ended in another way since they were listed.
    pub(super) already_ended: u64,
    /// The call is in flight, or has failed and may have had an effect.
    pub(super) unknown: u64,
    /// No call was made, or it had no effect.
    pub(super) left: u64,
    /// Those of `revoked` that had not ended when the command last saw them.
    #[serde(skip)]
    pub(super) pending: Pending,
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

    fn after_answer(mut self, answer: &Result<RevokeReport, Error>) -> Self {
        self.unknown -= 1;
        if let Ok(RevokeReport {
            pending: Some(pending),
            ..
        }) = answer
        {
            self.pending = self.pending.and(pending.remaining);
        }
        *match answer.as_ref().map(|report| report.outcome) {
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
    /// All grants are revoked, but some may not have ended.
    Waiting(WaitEnd),
}

pub(super) struct Sweep<'a> {
    pub(super) client: &'a Client,
    pub(super) revoker: Revoker<'a>,
    pub(super) calls_max: usize,
    pub(super) tally: &'a Cell<Tally>,
}

impl Sweep<'_> {
    pub(super) async fn run(
        &self,
        mut listed: ListedGrants<'_>,
        signals: &mut StopSignals,
    ) -> Result<(), Stop> {
        while self.tally.get().left > 0 {
            let page = tokio::select! {
                biased;
                code = signals.recv() => return Err(Stop::Signal(code)),
                page = listed.next(self.client) => page.map_err(Stop::Failed)?,
            };
            match page {
                Some(grants) => self.revoke_all(&grants, signals).await?,
                None if listed.is_cut_short() => return Err(Stop::CutShort),
                None => break,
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
                calls.push(self.revoker.revoke(self.client, &grant.resource, token));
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
