//! Memory and progress of one HTTP/2 stream, or of one HTTP/1 request.
//!
//! A stream may be idle for any time between messages: a watch waits for events, and a pipeline for work. But a
//! partial request, or a response that is not read, must make progress.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use tokio::time::Sleep;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

use super::{ConnectionBudget, open_connections::ConnectionUsage};
use crate::clock;

/// The memory reserved for every stream: its headers, its buffers and its task.
pub(super) const STREAM_BYTES: usize = 12 << 10;

/// [`STREAM_BYTES`] covers messages up to this size. So no small response, above all that of a grant, is
/// ever lost for lack of memory.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

/// [`STREAM_BYTES`] covers the headers of a call up to this size.
const SMALL_HEADERS_BYTES: usize = 4 << 10;

/// The memory for a header field in addition to its text. HPACK counts 32 bytes.
const FIELD_BYTES: usize = 112;

/// A response with more unsent bytes than this waits for the transport. So there is always a task that can be
/// ended if the caller does not read the rest of a large response.
const UNSENT_BYTES_MAX: usize = 16 << 10;

/// How often to check whether a stream has timed out. The timeout can change, because it depends on the
/// memory that other streams use.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Shared by the two bodies of a stream and its task.
#[derive(Debug)]
pub(super) struct StreamUsage {
    budget: ConnectionBudget,
    connection: Arc<ConnectionUsage>,
    /// Whether the stream counts as a call of its connection.
    is_call: AtomicBool,
    held: AtomicUsize,
    /// Bytes of the response that the transport has not sent yet.
    unsent: AtomicUsize,
    began: Instant,
    /// When the transport last began to wait for the caller, or sent something, in milliseconds after
    /// `began`.
    progress_ms: AtomicU64,
    task: AtomicWaker,
}

impl StreamUsage {
    pub(super) fn new(budget: ConnectionBudget, connection: Arc<ConnectionUsage>) -> Arc<Self> {
        connection.call_begins();
        let held = if budget.try_reserve(STREAM_BYTES, true) {
            STREAM_BYTES
        } else {
            0
        };
        Arc::new(StreamUsage {
            budget,
            connection,
            is_call: AtomicBool::new(true),
            held: AtomicUsize::new(held),
            unsent: AtomicUsize::new(0),
            began: clock::now(),
            progress_ms: AtomicU64::new(0),
            task: AtomicWaker::new(),
        })
    }

    /// From now on, this stream does not keep its connection from being replaced.
    pub(super) fn end_call(&self) {
        if self.is_call.swap(false, Ordering::Relaxed) {
            self.connection.call_ends();
        }
    }

    pub(super) fn is_admitted(&self) -> bool {
        self.held.load(Ordering::Relaxed) > 0
    }

    pub(super) fn budget(&self) -> &ConnectionBudget {
        &self.budget
    }

    pub(super) fn connection(&self) -> &ConnectionUsage {
        &self.connection
    }

    pub(super) fn try_reserve(&self, bytes: usize, can_wait: bool) -> bool {
        let fits = self.budget.try_reserve(bytes, can_wait);
        if fits {
            self.held.fetch_add(bytes, Ordering::Relaxed);
        }
        fits
    }

    pub(super) fn try_reserve_headers(&self, headers: &HeaderMap) -> bool {
        let more = headers_bytes(headers).saturating_sub(SMALL_HEADERS_BYTES);
        more == 0 || self.try_reserve(more, true)
    }

    fn release(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::Relaxed);
        self.budget.release(bytes);
    }

    /// Returns `None` if there is no memory for this part of the response.
    pub(super) fn send(self: &Arc<Self>, data: Bytes) -> Option<Bytes> {
        if data.is_empty() {
            return Some(data);
        }
        let held = if data.len() > SMALL_BYTES {
            data.len()
        } else {
            0
        };
        // The work is done, and its result would be lost.
        if held > 0 && !self.try_reserve(held, false) {
            return None;
        }
        self.connection.record_use();
        if self.unsent.fetch_add(data.len(), Ordering::SeqCst) == 0 {
            self.record_progress();
        }
        Some(Bytes::from_owner(UnsentData {
            data,
            held,
            stream: Arc::clone(self),
        }))
    }

    fn record_progress(&self) {
        let after = clock::now().saturating_duration_since(self.began);
        let after = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        self.progress_ms.store(after, Ordering::Relaxed);
    }

    /// If not, the task is woken when it is worth another try.
    pub(super) fn can_send(&self, context: &Context<'_>) -> bool {
        self.has_unsent_at_most(UNSENT_BYTES_MAX, context)
    }

    fn has_unsent_at_most(&self, bytes: usize, context: &Context<'_>) -> bool {
        if self.unsent.load(Ordering::SeqCst) <= bytes {
            return true;
        }
        self.task.register(context.waker());
        // The bytes may have been sent before the waker was registered.
        self.unsent.load(Ordering::SeqCst) <= bytes
    }

    /// While nothing waits for the caller, this must be polled again whenever something may.
    async fn wait_until_stalled(&self) {
        let mut check = pin!(None::<Sleep>);
        poll_fn(|context| {
            loop {
                if self.unsent.load(Ordering::SeqCst) == 0 {
                    return Poll::Pending;
                }
                let last_progress = Duration::from_millis(self.progress_ms.load(Ordering::Relaxed));
                let now = clock::now();
                if now.saturating_duration_since(self.began + last_progress)
                    >= self.budget.stall_timeout()
                {
                    return Poll::Ready(());
                }
                if check.is_none() {
                    check.set(Some(tokio::time::sleep(CHECK_INTERVAL)));
                }
                ready!(
                    check
                        .as_mut()
                        .as_pin_mut()
                        .expect("it was just set")
                        .poll(context)
                );
                check.set(None);
            }
        })
        .await;
    }
}

impl Drop for StreamUsage {
    fn drop(&mut self) {
        self.end_call();
        self.budget.release(*self.held.get_mut());
    }
}

fn headers_bytes(headers: &HeaderMap) -> usize {
    let text = |(name, value): (&HeaderName, &HeaderValue)| name.as_str().len() + value.len();
    // The values of repeated names are in a separate list, which doubles when it is full.
    let repeated = headers.len() - headers.keys_len();
    (headers.capacity() + 2 * repeated) * FIELD_BYTES + headers.iter().map(text).sum::<usize>()
}

/// Runs the task of a stream. Returns `false` if the caller does not read the end of the response, which
/// only closing the connection can free.
pub(super) async fn run(stream: &StreamUsage, answering: impl Future<Output = ()>) -> bool {
    tokio::select! {
        biased;
        () = answering => {}
        // Dropping `answering` resets the stream, and frees what the transport holds of it.
        () = stream.wait_until_stalled() => return true,
    }
    tokio::select! {
        biased;
        () = poll_fn(|context| match stream.has_unsent_at_most(0, context) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }) => true,
        () = stream.wait_until_stalled() => false,
    }
}

struct UnsentData {
    data: Bytes,
    held: usize,
    stream: Arc<StreamUsage>,
}

impl AsRef<[u8]> for UnsentData {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for UnsentData {
    fn drop(&mut self) {
        let stream = &self.stream;
        stream.record_progress();
        stream.unsent.fetch_sub(self.data.len(), Ordering::SeqCst);
        stream.release(self.held);
        stream.task.wake();
    }
}

#[derive(Debug, Default)]
pub(super) struct MessageTimeout {
    since: Option<Instant>,
    check: Option<Pin<Box<Sleep>>>,
}

impl MessageTimeout {
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    pub(super) fn poll_expired(
        &mut self,
        stream: &StreamUsage,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        loop {
            let now = clock::now();
            let since = *self.since.get_or_insert(now);
            if now.saturating_duration_since(since) >= stream.budget.stall_timeout() {
                return Poll::Ready(());
            }
            let check = self
                .check
                .get_or_insert_with(|| Box::pin(tokio::time::sleep(CHECK_INTERVAL)));
            ready!(check.as_mut().poll(context));
            self.check = None;
        }
    }
}
