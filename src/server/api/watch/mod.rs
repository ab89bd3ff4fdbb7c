//! `Issuer.Watch`: reports events from this node's own history.
//!
//! Any node reports what it has applied itself, and asks the leader only for the current position. A watch reads
//! the history at the pace of its client, so the HTTP/2 flow-control window is the only buffer that grows.

mod current_index;
mod event;
mod validate;
mod watcher;

use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1,
};
use futures_util::{Stream, stream};
use tonic::{Request, Response, Status};
use validate::{Cursor, ValidatedWatch};
use watcher::Watcher;

use crate::{
    access::CallOrigin,
    clock,
    history::{HistoryLost, TooManyWatches, WatchEndReason, WatchOrigin},
    port::ConnectionInfo,
};

use super::{
    Api,
    access::ControlledRequest,
    deadline, failure_status,
    method::{CallContext, Declared, node_stopping},
};

pub(super) use current_index::CurrentIndex;

pub(super) type WatchResponses =
    Pin<Box<dyn Stream<Item = Result<v1::WatchResponse, Status>> + Send>>;

impl Api {
    /// Errors that are known immediately, above all a lost history, are the direct response to the call.
    pub(super) async fn open_watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<WatchResponses>, Status> {
        let received_at = clock::now();
        let deadline = deadline::for_call(
            deadline::grpc_timeout(request.metadata()),
            Duration::ZERO,
            received_at,
        );
        let connection = request.extensions().get::<ConnectionInfo>();
        // Programs that embed the services without `port` give no origin.
        let origin = connection.map_or_else(WatchOrigin::default, |connection| WatchOrigin {
            address: Some(connection.client()),
            connection: connection.id(),
        });
        let caller = CallOrigin::of(&request);
        let mut request = request.into_inner();
        let permissions = request.clone();
        let opened = match self.authorize(&caller, CurrentIndex::NAME, &mut request) {
            Ok(caller) => {
                let caller = caller.as_deref().map_or("", |caller| &caller.name);
                self.start_watch(request, caller, origin, received_at, deadline)
                    .await
            }
            Err(refusal) => Err(self.failure_status(refusal)),
        };
        self.record_call(
            CurrentIndex::NAME,
            clock::now().saturating_duration_since(received_at),
        );
        // Like a watcher, this holds nothing that the node must release to stop.
        let (access, metrics) = (self.access.clone(), Arc::clone(&self.metrics));
        let refusal = Box::pin(async move {
            match access {
                Some(access) => {
                    let needed = permissions.permissions();
                    access
                        .wait_for_refusal(&caller, CurrentIndex::NAME, &needed)
                        .await
                }
                None => std::future::pending().await,
            }
        });
        let events = stream::unfold(Some((opened?, refusal)), move |open| {
            let metrics = Arc::clone(&metrics);
            async move {
                let (mut watcher, mut refusal) = open?;
                tokio::select! {
                    biased;
                    refusal = &mut refusal => Some((Err(failure_status(&metrics, refusal)), None)),
                    message = watcher.next() => Some((message?, Some((watcher, refusal)))),
                }
            }
        });
        Ok(Response::new(Box::pin(events)))
    }

    async fn start_watch(
        &self,
        request: v1::WatchRequest,
        caller: &str,
        origin: WatchOrigin,
        received_at: Instant,
        deadline: Instant,
    ) -> Result<Watcher, Status> {
        let validated =
            validate::watch(&request).map_err(|failure| self.failure_status(failure))?;
        let permit = self.history.watch_permit(origin);
        let permit = permit.map_err(|limit| self.failure_status(too_many_watches(limit)))?;
        // The periodic check may be outdated on a node that has just found its leader.
        self.history
            .set_contact(self.raft.recent_contact(received_at));
        if let Some(end_reason) = self.history.status().borrow().end_reason {
            return Err(self.failure_status(watches_ended(end_reason)));
        }
        let after = match &validated.after {
            Some(cursor) => {
                let known = self.check_cursor(cursor, validated.filter.renewals);
                known.map_err(|failure| self.failure_status(failure))?
            }
            None => None,
        };
        // This node may be behind the one that returned the cursor. Or the cursor is made up, or belongs to
        // a history that was lost with the disks. The leader can tell.
        let after = match after {
            Some(index) => index,
            None => {
                let now = self
                    .current_index(request, caller, received_at, deadline)
                    .await?;
                match &validated.after {
                    None => now,
                    Some(cursor) if cursor.index <= now => cursor.index,
                    Some(cursor) => {
                        return Err(self.failure_status(self.cursor_ahead(cursor.index, now)));
                    }
                }
            }
        };
        Ok(Watcher::new(self, validated, after, permit))
    }

    /// Returns the index of the cursor, or `None` if this node has not reached it yet.
    fn check_cursor(&self, cursor: &Cursor, renewals: bool) -> Result<Option<u64>, Failure> {
        let own = self.cluster_id();
        if own.is_empty() {
            let message = "this node does not belong to a cluster yet: use another node";
            return Err(Failure::new(Reason::NoLeader, message));
        }
        if cursor.cluster.to_string() != own {
            let oldest = self.history.stats().oldest;
            let message = format!(
                "the cursor belongs to the cluster {}, but this is {own}: start a new watch here",
                cursor.cluster
            );
            self.metrics.watches_lost.inc();
            return Err(Failure::new(Reason::HistoryLost, message).oldest(own, oldest));
        }
        match self.history.read(cursor.index, renewals, 0) {
            Ok(read) => Ok((cursor.index <= read.applied).then_some(cursor.index)),
            Err(error) => {
                self.metrics.watches_lost.inc();
                Err(history_lost(
                    own,
                    error,
                    "the cursor is older than the history of this node",
                ))
            }
        }
    }

    async fn current_index(
        &self,
        mut request: v1::WatchRequest,
        caller: &str,
        received_at: Instant,
        deadline: Instant,
    ) -> Result<u64, Status> {
        let context = CallContext {
            received_at,
            timeout: None,
            origin: &CallOrigin::default(),
            caller,
        };
        let mark = self
            .respond::<CurrentIndex>(&mut request, context, deadline)
            .await?;
        Ok(mark.cursor.map_or(0, |cursor| cursor.index))
    }

    fn cursor_ahead(&self, index: u64, now: u64) -> Failure {
        self.metrics.watches_lost.inc();
        let message = format!(
            "the cursor {index} is ahead of the cluster, whose last index is {now}: it does not \
             belong to this cluster's history"
        );
        Failure::new(Reason::HistoryLost, message).oldest(self.cluster_id(), now)
    }
}

fn history_lost(cluster_id: String, error: HistoryLost, what: &str) -> Failure {
    let message = format!(
        "{what}, which starts at index {}. Call List, and watch from the applied_index of its \
         header",
        error.oldest
    );
    Failure::new(Reason::HistoryLost, message).oldest(cluster_id, error.oldest)
}

fn watches_ended(end_reason: WatchEndReason) -> Failure {
    match end_reason {
        WatchEndReason::NoContact => Failure::new(
            Reason::NoLeader,
            "this node has lost contact with its cluster and receives no events: resume from the \
             last cursor at another node",
        ),
        WatchEndReason::Stopping => node_stopping(),
    }
}

/// The limit is reached, or this watch was closed in favour of another client.
fn too_many_watches(limit: TooManyWatches) -> Failure {
    let message = format!(
        "{} watches are open on this node, the most that --max-watchers allows: close some, or watch \
         another node",
        limit.max
    );
    Failure::new(Reason::Limit, message).retry_after(Duration::from_secs(1))
}
