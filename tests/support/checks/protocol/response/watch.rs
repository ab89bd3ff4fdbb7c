//! The messages of one stream. WATCH follows a watch over many streams, but knows fewer fields and filters.

use fencepost_proto::v1::{self, WatchEventKind, watch_request::What};

use super::{View, same};
use crate::checks::protocol::{CallHistory, Verdict, require};

impl View<'_> {
    pub(super) fn watch(&self, sent: &v1::WatchRequest, got: &[v1::WatchResponse]) -> Verdict {
        let history = self.history;
        if let Some(after) = &sent.after {
            same(&got[0].cursor.as_ref(), &Some(after))?;
        }
        require(got[0].events.is_empty(), "the first message has events")?;
        let (mut delivered, last) = (self.index, history.applied_at_most(self.call.closed_at));
        for message in got {
            let cursor = message.cursor.as_ref().ok_or("no cursor")?;
            same(&cursor.cluster_id.as_str(), &history.cluster_id)?;
            let applied = message.header.as_ref().map(|header| header.applied_index);
            same(&applied, &Some(cursor.index))?;
            require(
                (delivered..=last).contains(&cursor.index),
                "a cursor is wrong",
            )?;
            let entries = delivered + 1..=cursor.index;
            let expected = entries.flat_map(|index| watched_events(history, sent, index));
            same(&Vec::from_iter(&message.events), &expected.collect())?;
            delivered = cursor.index;
        }
        Ok(())
    }
}

pub(in crate::checks::protocol) fn watched_events<'a>(
    history: &'a CallHistory<'_>,
    watch: &'a v1::WatchRequest,
    index: u64,
) -> impl Iterator<Item = &'a v1::WatchEvent> {
    history.step(index).events.iter().filter(|event| {
        let has_name = watch.what.as_ref().is_some_and(|what| match what {
            What::Resource(name) => event.resource == *name,
            What::Prefix(prefix) => event.resource.starts_with(prefix),
        });
        has_name
            && match event.kind() {
                WatchEventKind::Renewed => watch.renewals,
                WatchEventKind::RevocationPending => watch.pending_revocations,
                _ => true,
            }
    })
}
