//! Answers a watch from the history of the node.

use std::sync::Arc;
use std::time::Duration;

use fencepost_issuer::Event;
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::{self, watch_request::What};
use futures_util::stream::{self, Stream};

use super::messages;
use super::node::{Node, State, now};

struct Watcher {
    node: Arc<Node>,
    request: v1::WatchRequest,
    /// The last entry that the client has seen, or does not need.
    index: u64,
    has_answered: bool,
}

pub(super) fn start(
    node: Arc<Node>,
    request: v1::WatchRequest,
) -> Result<impl Stream<Item = Result<v1::WatchResponse, Failure>> + Send, Failure> {
    let applied = node.available()?.machine().applied().index;
    let watcher = Watcher {
        index: request.after.as_ref().map_or(applied, |after| after.index),
        node,
        request,
        has_answered: false,
    };
    Ok(stream::try_unfold(watcher, async |mut watcher| {
        let response = watcher.next().await?;
        Ok(Some((response, watcher)))
    }))
}

impl Watcher {
    /// Returns the events of the next entry that has some for this watch, or else reports its progress.
    async fn next(&mut self) -> Result<v1::WatchResponse, Failure> {
        let progress_at = match std::mem::replace(&mut self.has_answered, true) {
            true => now() + Duration::from_millis(self.request.progress_ms.into()),
            false => now(),
        };
        let node = Arc::clone(&self.node);
        loop {
            let mut changed = {
                let state = node.available()?;
                let events = self.advance(&state)?;
                if !events.is_empty() || progress_at <= now() {
                    return Ok(v1::WatchResponse {
                        header: state.header(),
                        cursor: Some(v1::Cursor {
                            cluster_id: state.machine().cluster().to_string(),
                            index: self.index,
                        }),
                        events,
                    });
                }
                state.changed.subscribe()
            };
            // Either result is a reason to look again.
            let _ = tokio::time::timeout_at(progress_at.into(), changed.changed()).await;
        }
    }

    /// Moves to the next entry with events for this watch, and returns them. Without one, it moves to the end of the log.
    fn advance(&mut self, state: &State) -> Result<Vec<v1::WatchEvent>, Failure> {
        if self.index < state.forgotten {
            let lost = Failure::new(Reason::HistoryLost, "the watch is too far behind");
            return Err(lost.oldest(state.machine().cluster().to_string(), state.forgotten));
        }
        let seen = state.history.partition_point(|entry| entry.0 <= self.index);
        for (index, events) in state.history.range(seen..) {
            let wanted = events.iter().filter(|event| self.wants(event));
            let wanted: Vec<_> = wanted.filter_map(messages::event).collect();
            if !wanted.is_empty() {
                self.index = *index;
                return Ok(wanted);
            }
        }
        self.index = self.index.max(state.machine().applied().index);
        Ok(Vec::new())
    }

    fn wants(&self, event: &Event) -> bool {
        let name = event.resource().map_or("", |resource| resource.as_str());
        let has_name = match &self.request.what {
            Some(What::Resource(resource)) => name == resource,
            Some(What::Prefix(prefix)) => name.starts_with(prefix),
            None => false,
        };
        has_name && (self.request.renewals || !matches!(event, Event::Renewed { .. }))
    }
}
