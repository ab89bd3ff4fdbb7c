//! Tells the first waiter of a semaphore, or a waiter of a shared lock, when a grant ends.
//!
//! The waiter also polls, and does not depend on it. So unlike a [`Watch`](crate::Watch), it is one stream at one node.
//! Its failure does not count against the node, and it is not opened again, which could evict the watch of another client.

use fencepost_core::resource::ResourceName;
use fencepost_proto::v1::{self, issuer_client::IssuerClient, watch_request::What};
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use tokio::sync::SemaphorePermit;
use tonic::{Response, Status};

use crate::api::watch::{Change, EventBatch, PROGRESS_INTERVAL, SILENCE_TIMEOUT, event_batch};
use crate::base::clock::BootInstant;
use crate::base::cursor::Cursor;
use crate::call::state::ClientState;

type Messages = BoxStream<'static, Result<v1::WatchResponse, Status>>;

/// Dropping it ends the stream.
pub(super) struct SlotWatch<'a> {
    state: &'a ClientState,
    /// `None` after a failure, or if the client has too many watches.
    open: Option<(Messages, SemaphorePermit<'a>)>,
    last_message: Option<BootInstant>,
}

impl<'a> SlotWatch<'a> {
    /// The first read sends the request. It goes to the leader if that is known, because followers report later.
    pub(super) fn new(state: &'a ClientState, prefix: String, after: Cursor) -> Self {
        let request = v1::WatchRequest {
            what: Some(What::Prefix(prefix)),
            after: Some(v1::Cursor {
                cluster_id: after.cluster.to_string(),
                index: after.index,
            }),
            renewals: false,
            pending_revocations: true,
            progress_ms: u32::try_from(PROGRESS_INTERVAL.as_millis()).unwrap_or(0),
        };
        let address = state.view().router.next(&[], state.clock.now());
        let messages = address.map(|address| {
            let mut node = IssuerClient::new(state.connections.channel(&address));
            let call = async move { node.watch(request).await.map(Response::into_inner) };
            stream::once(call).try_flatten().boxed()
        });
        Self {
            state,
            open: messages.zip(state.slot_watches.try_acquire().ok()),
            last_message: None,
        }
    }

    /// Returns whether the watch has answered, and has neither failed nor become silent since.
    pub(super) fn is_working(&self) -> bool {
        let is_recent = |at| self.state.clock.now().since(at) < SILENCE_TIMEOUT;
        self.last_message.is_some_and(is_recent)
    }

    /// As [`next_batch`](Self::next_batch), but returns the resources that became free after the state `known`.
    pub(super) async fn next(&mut self, known: Cursor) -> Vec<ResourceName> {
        match self.next_batch().await {
            Some(batch) if batch.cursor.index > known.index => freed(batch),
            _ => Vec::new(),
        }
    }

    /// Waits for a message, or returns `None` for a failure. After that, it never returns again. It is cancel safe.
    pub(super) async fn next_batch(&mut self) -> Option<EventBatch> {
        let Some((messages, _)) = &mut self.open else {
            return std::future::pending().await;
        };
        let message = messages.next().await.and_then(Result::ok);
        let Some(batch) = message.and_then(|message| event_batch(message).ok()) else {
            (self.open, self.last_message) = (None, None);
            return None;
        };
        self.last_message = Some(self.state.clock.now());
        Some(batch)
    }
}

/// The resources whose grant ends in `batch` without a new one.
fn freed(batch: EventBatch) -> Vec<ResourceName> {
    let mut free = Vec::new();
    for event in batch.events {
        match event.change {
            Change::Ended { .. } => free.push(event.resource),
            Change::Granted { .. } => free.retain(|resource| *resource != event.resource),
            _ => {}
        }
    }
    free
}
