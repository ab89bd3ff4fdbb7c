//! The responses to reads without pages.

use fencepost_proto::v1;

use super::{View, same};
use crate::checks::protocol::Verdict;

impl View<'_> {
    pub(super) fn inspect(&self, sent: &v1::InspectRequest, got: &v1::InspectResponse) -> Verdict {
        self.grant(got.grant.as_ref(), &sent.resource)?;
        let mut queue = (1..).zip(self.state.queue(&sent.resource));
        let own = queue.find(|(_, waiter)| waiter.holder == sent.holder);
        let position = own.map_or(0, |(position, _)| position);
        let expected = (self.state.queue_len(&sent.resource), position);
        same(&(got.queue, got.position), &expected)
    }

    pub(super) fn status(&self, got: &v1::StatusResponse) -> Verdict {
        let state = self.state;
        let counts = [state.grants.len(), state.waiters().count()].map(|count| count as u64);
        same(&[got.live_leases, got.waiters], &counts)?;
        same(
            &[got.floor, got.last_token],
            &[state.floor, state.last_token],
        )?;
        same(&got.level, &state.level)?;
        same(&got.applied_index, &self.index)?;
        let line = self.history.line(self.index);
        line.map_or(Ok(()), |line| same(&got.state_hash, &line.hash))
    }

    pub(super) fn grant(&self, got: Option<&v1::Grant>, resource: &str) -> Verdict {
        let live = self.state.grants.get(resource);
        let remaining_ms = got.map_or(0, |got| got.remaining_ms);
        let expected = live.map(|live| v1::Grant {
            remaining_ms,
            ..live.message.clone()
        });
        same(&got, &expected.as_ref())?;
        live.map_or(Ok(()), |live| {
            self.remaining(remaining_ms, live.leased_at, live.lease_ms())
        })
    }

    pub(super) fn lock(&self, got: &v1::Lock) -> Verdict {
        self.grant(got.grant.as_ref(), &got.resource)?;
        same(&got.queue, &self.state.queue_len(&got.resource))
    }
}
