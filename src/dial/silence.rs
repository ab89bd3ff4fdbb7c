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
    /// A connection that sends a ping or a request after `interval` without data must receive some within `timeout`. Its channel must send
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

    fn record_write(&mut self, data: &[u8], context: &Context<'_>) {
        if let Some(watch) = &mut self.watch
            && watch.passed.is_none()
            && (has_ping(data)
                || (needs_answer(data) && now() >= watch.read_at + watch.limit.interval))
        {
            watch.passed = Some(0);
            watch.timer.as_mut().reset(now() + watch.limit.timeout);
            // The same task reads, and then polls the timer.
            context.waker().wake_by_ref();
        }
    }
}

/// Returns whether `data` begins with a ping or a request. Frames of HTTP/2 begin with their length, and those that only
/// end a call or update a window have at most 4 bytes. No ping follows them on an idle connection.
fn needs_answer(data: &[u8]) -> bool {
    data.first_chunk().is_some_and(|length| *length > [0, 0, 4])
}

/// hyper times its pings by the last response, and may write one behind a few small frames.
fn has_ping(data: &[u8]) -> bool {
    const PING_HEADER: [u8; 9] = [0, 0, 8, 6, 0, 0, 0, 0, 0];
    let mut starts = data.windows(PING_HEADER.len()).take(64);
    starts.any(|header| header == PING_HEADER)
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
        self.record_write(data, context);
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Some(first) = data.first() {
            self.record_write(first, context);
        }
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::time::timeout;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The length and the type of a frame.
    const PING: &[u8] = &[0, 0, 8, 6];
    const RST_STREAM: &[u8] = &[0, 0, 4, 3];

    /// A connection that has sent a ping at this age, and its other end.
    async fn pinged(limit: &SilenceLimit, age: Duration) -> (Watched<DuplexStream>, DuplexStream) {
        let (client, server) = duplex(64);
        let mut client = Watched::new(client, Some(limit.clone()));
        sleep(age).await;
        client.write_all(PING).await.unwrap();
        (client, server)
    }

    /// The seconds until the connection fails; `None` if it stays open.
    async fn lifetime(connection: &mut Watched<DuplexStream>) -> Option<u64> {
        let started = now();
        let read = timeout(SECOND * 30, connection.read_u8()).await.ok()?;
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::TimedOut);
        Some((now() - started).as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn any_data_keeps_a_connection_open_and_the_end_of_a_call_needs_no_answer() {
        let (mut client, mut server) = pinged(&SilenceLimit::new(SECOND / 2, SECOND), SECOND).await;
        server.write_u8(1).await.unwrap();
        client.read_u8().await.unwrap();
        sleep(SECOND).await;
        client.write_all(RST_STREAM).await.unwrap();
        assert_eq!(lifetime(&mut client).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_ping_needs_an_answer_also_behind_another_frame_and_soon_after_data() {
        let (client, _server) = duplex(64);
        let mut client = Watched::new(client, Some(SilenceLimit::new(SECOND / 2, SECOND)));
        let frames = [RST_STREAM, &[0; 9], PING, &[0; 13]].concat();
        client.write_all(&frames).await.unwrap();
        assert_eq!(lifetime(&mut client).await, Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn each_silent_connection_doubles_the_limit_until_it_is_reset() {
        let limit = SilenceLimit::new(SECOND / 2, SECOND);
        for (age, seconds) in [
            (SECOND, 1),
            (SECOND, 2),
            (SECOND, 4),
            (SECOND, 4),
            (SETTLED_AGE, 1),
        ] {
            let (mut client, _server) = pinged(&limit, age).await;
            assert_eq!(lifetime(&mut client).await, Some(seconds));
        }
        let (mut client, _server) = pinged(&limit, SECOND).await;
        limit.reset();
        assert_eq!(lifetime(&mut client).await, Some(1));
    }
}
