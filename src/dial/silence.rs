//! Closes a connection that receives nothing after a ping.
//!
//! hyper closes a connection if the answer to a ping is late, even while other data arrives. A busy server reads a ping
//! only after the requests before it, and the next connection would add a handshake to its load. Here, any data counts.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use crate::now;

/// A connection gets at most this many timeouts, so that a call of 10 s outlasts a half-open one.
const TIMEOUTS_MAX: u32 = 4;

/// A connection of this age gets a single timeout again.
const SETTLED_AGE: Duration = Duration::from_secs(60);

/// How long the connections to one server may be silent. The time doubles with each connection that exceeds it, because
/// the server may only be slow. Clones share their state.
#[derive(Clone)]
pub struct SilenceLimit {
    interval: Duration,
    timeout: Duration,
    timeouts: Arc<AtomicU32>,
}

impl SilenceLimit {
    /// A connection that writes after `interval` without data must receive some within `timeout`. Its channel must send
    /// pings at this interval, so that a live server has something to answer.
    #[must_use]
    pub fn new(interval: Duration, timeout: Duration) -> Self {
        Self {
            interval,
            timeout,
            timeouts: Arc::new(AtomicU32::new(1)),
        }
    }

    /// Returns to the initial timeout, also for open connections.
    pub fn reset(&self) {
        self.timeouts.store(1, Ordering::Relaxed);
    }
}

/// A connection whose reads fail once it exceeds its limit.
pub(crate) struct Watched<S> {
    stream: S,
    watch: Option<Watch>,
}

struct Watch {
    limit: SilenceLimit,
    opened_at: Instant,
    read_at: Instant,
    /// The number of timeouts that have passed, while the connection waits for data.
    passed: Option<u32>,
    timer: Pin<Box<Sleep>>,
}

impl<S> Watched<S> {
    pub(crate) fn new(stream: S, limit: Option<SilenceLimit>) -> Self {
        let watch = limit.map(|limit| Watch {
            opened_at: now(),
            read_at: now(),
            passed: None,
            timer: Box::pin(sleep(limit.timeout)),
            limit,
        });
        Self { stream, watch }
    }

    fn record_write(&mut self, context: &Context<'_>) {
        if let Some(watch) = &mut self.watch
            && watch.passed.is_none()
            && now() >= watch.read_at + watch.limit.interval
        {
            watch.passed = Some(0);
            watch.timer.as_mut().reset(now() + watch.limit.timeout);
            // The same task reads, and then polls the timer.
            context.waker().wake_by_ref();
        }
    }
}

impl Watch {
    fn poll_silence(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        while let Some(passed) = &mut self.passed
            && self.timer.as_mut().poll(context).is_ready()
        {
            *passed += 1;
            if now() >= self.opened_at + SETTLED_AGE {
                self.limit.reset();
            }
            let allowed = self.limit.timeouts.load(Ordering::Relaxed);
            if *passed >= allowed {
                let doubled = TIMEOUTS_MAX.min(allowed * 2);
                self.limit.timeouts.store(doubled, Ordering::Relaxed);
                let message = "the server has not answered a ping";
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, message));
            }
            self.timer.as_mut().reset(now() + self.limit.timeout);
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        match &mut self.watch {
            Some(watch) if read.is_pending() => return watch.poll_silence(context).map(Err),
            Some(watch) => (watch.read_at, watch.passed) = (now(), None),
            None => {}
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.record_write(context);
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.record_write(context);
        Pin::new(&mut self.stream).poll_write_vectored(context, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
