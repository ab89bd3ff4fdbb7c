//! Watching resources: every event once and in order, across nodes.

mod convert;
mod event;
mod follower;
mod stream;
mod wait_until_free;

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use stream::Watcher;
use tokio_stream::Stream;

use super::Client;
use crate::base::cursor::Cursor;
use crate::base::error::Error;

pub(crate) use convert::event_batch;
pub use event::{Change, EventBatch, WatchEvent, WatchOptions};
pub use follower::{Follower, Update};
pub(crate) use stream::{PROGRESS_INTERVAL, SILENCE_TIMEOUT};

/// A stream of events; see [`Client::watch`].
///
/// If a node fails, shuts down or loses contact with the cluster, the watch continues at another node from its
/// [`Cursor`]. If no node has the events after the cursor any more, the watch fails with
/// [`ErrorKind::HistoryLost`](crate::ErrorKind::HistoryLost). It never skips events silently.
///
/// It implements [`Stream`], but [`next`](Self::next) works without an extension trait. The watch makes
/// progress only while it is read, and the nodes keep past events for a limited time. The client receives at most 128 KiB
/// of an unread watch, which delays no other call or watch.
pub struct Watch {
    state: WatchState,
    cursor: Option<Cursor>,
}

/// A read in progress. It returns the watcher together with the result.
type ReadFuture = Pin<Box<dyn Future<Output = (Box<Watcher>, Result<EventBatch, Error>)> + Send>>;

enum WatchState {
    Idle(Box<Watcher>),
    Reading(ReadFuture),
    Ended,
}

impl Client {
    /// Watches resources. The first batch has no events, and contains the cursor at which the watch begins. The
    /// watch reports everything that is acknowledged after that batch arrives.
    ///
    /// ```no_run
    /// # use fencepost::{Client, WatchOptions};
    /// # async fn example(client: Client) -> Result<(), fencepost::Error> {
    /// let mut watch = client.watch(WatchOptions::prefix("jobs/"));
    /// while let Some(result) = watch.next().await {
    ///     match result {
    ///         Ok(batch) => {
    ///             for event in batch.events {
    ///                 println!("{} of {}: {:?}", event.resource, event.holder, event.change);
    ///             }
    ///         }
    ///         // No node can be reached. The watch continues without a gap.
    ///         Err(error) if error.may_retry() => eprintln!("{error}"),
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn watch(&self, options: WatchOptions) -> Watch {
        let cursor = options.after;
        let watcher = Watcher::new(self.state.clone(), options);
        Watch {
            state: WatchState::Idle(Box::new(watcher)),
            cursor,
        }
    }
}

impl Watch {
    /// Returns the next batch of events. It is cancel safe: dropping the future loses no events.
    ///
    /// After an error that [may be retried](Error::may_retry), the watch keeps its position, and the next call
    /// continues after a backoff. This error means that no node could serve the watch within the timeout of a call.
    /// While the nodes are at their limit of watches, the backoff doubles up to a minute.
    /// After any other error the watch has ended, and this returns `None`.
    ///
    /// If most nodes, including an endpoint, still refuse a TLS connection at the end of that timeout, or the client
    /// refuses their certificates, the watch ends with [`Cause::TlsFailed`](crate::Cause::TlsFailed).
    pub async fn next(&mut self) -> Option<Result<EventBatch, Error>> {
        std::future::poll_fn(|context| self.poll(context)).await
    }

    /// The position up to which all events were returned; `None` before the first batch of a watch without a
    /// start cursor.
    #[must_use]
    pub fn cursor(&self) -> Option<Cursor> {
        self.cursor
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<EventBatch, Error>>> {
        loop {
            match std::mem::replace(&mut self.state, WatchState::Ended) {
                WatchState::Ended => return Poll::Ready(None),
                WatchState::Idle(mut watcher) => {
                    self.state = WatchState::Reading(Box::pin(async move {
                        let batch = watcher.next().await;
                        (watcher, batch)
                    }));
                }
                WatchState::Reading(mut reading) => match reading.as_mut().poll(context) {
                    Poll::Pending => {
                        self.state = WatchState::Reading(reading);
                        return Poll::Pending;
                    }
                    Poll::Ready((watcher, batch)) => {
                        let can_continue = batch.as_ref().map_or_else(Error::may_retry, |_| true);
                        if can_continue {
                            self.state = WatchState::Idle(watcher);
                        }
                        if let Ok(batch) = &batch {
                            self.cursor = Some(batch.cursor);
                        }
                        return Poll::Ready(Some(batch));
                    }
                },
            }
        }
    }
}

impl Stream for Watch {
    type Item = Result<EventBatch, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll(context)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("cursor", &self.cursor)
            .finish_non_exhaustive()
    }
}
