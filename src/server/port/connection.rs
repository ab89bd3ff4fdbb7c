//! TCP connections with timeouts.

use std::{
    io,
    net::IpAddr,
    ops::RangeInclusive,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use fencepost_tls::ServerStream;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    time::Sleep,
};
use tokio_util::{either::Either, sync::CancellationToken};

use super::{
    ConnectionLoad, Socket,
    backpressure::ReadGate,
    open_connections::{ConnectionSlot, ConnectionUsage},
};
use crate::{clock, limit::Limit};

/// How far [`Connection::poll_input_end`] reads beyond a request: enough for a stray line break, or a few more requests.
const READ_AHEAD_BYTES_MAX: usize = 1 << 10;

/// What a connection must do in time.
#[derive(Clone, Copy, Debug)]
pub enum ConnectionTimeouts {
    /// It must send some bytes in time. Afterwards the pings and limits of the protocol apply.
    Handshake {
        /// The number of bytes.
        bytes: usize,
        /// Starts when the connection is accepted.
        timeout: Duration,
        /// At the connection limit, a connection whose calls were idle for this long may close for a new
        /// one. With zero any connection may, and the number of connections from its address does not
        /// count.
        idle_max: Duration,
    },
    /// It must send one request and read the response. Responses take a moment, so any connection may close
    /// for a new one.
    OneRequest {
        /// From the accept to the first part of the response, and from each part to the next.
        timeout: Duration,
    },
}

impl ConnectionTimeouts {
    pub(super) fn idle_max(self) -> Duration {
        match self {
            ConnectionTimeouts::Handshake { idle_max, .. } => idle_max,
            ConnectionTimeouts::OneRequest { .. } => Duration::ZERO,
        }
    }
}

/// An accepted connection, after the TLS handshake if there is one. Dropping it frees its slot.
#[derive(Debug)]
pub struct Connection {
    stream: Either<Socket, ServerStream>,
    timeouts: ConnectionTimeouts,
    read: usize,
    has_received: bool,
    /// What [`Connection::is_http1`] or [`Connection::poll_input_end`] has read. The next reads return it.
    peeked: Vec<u8>,
    /// `None` once there is nothing to wait for.
    timer: Option<Pin<Box<Sleep>>>,
    /// Nothing is read while the other end does not read, or its calls would pile up responses.
    is_write_blocked: bool,
    /// A read was skipped for that reason, and there may be data.
    has_skipped_read: bool,
    /// `None` at a port without backpressure.
    reads: Option<ReadGate>,
    slot: ConnectionSlot,
}

impl Connection {
    pub(super) fn new(
        stream: Either<Socket, ServerStream>,
        slot: ConnectionSlot,
        timeouts: ConnectionTimeouts,
        reads: Option<ReadGate>,
    ) -> Self {
        let (ConnectionTimeouts::Handshake { timeout, .. }
        | ConnectionTimeouts::OneRequest { timeout }) = timeouts;
        Connection {
            stream,
            timeouts,
            read: 0,
            has_received: false,
            peeked: Vec::new(),
            timer: Some(Box::pin(tokio::time::sleep(timeout))),
            is_write_blocked: false,
            has_skipped_read: false,
            reads,
            slot,
        }
    }

    pub(super) fn usage(&self) -> Arc<ConnectionUsage> {
        Arc::clone(self.slot.usage())
    }

    /// Returns whether the client uses HTTP/1. Unless TLS has selected HTTP/2, this waits for the first bytes.
    pub(super) async fn is_http1(&mut self) -> io::Result<bool> {
        // The Rust client sends nothing until the node's settings show that its certificate was accepted.
        if let Either::Right(tls) = &self.stream
            && tls.get_ref().1.alpn_protocol() == Some(b"h2")
        {
            return Ok(false);
        }
        let mut first = [0; 4];
        self.read_exact(&mut first).await?;
        self.peeked = first.to_vec();
        // The preface of HTTP/2 looks like a request with this method.
        Ok(first[0].is_ascii_alphabetic() && first != *b"PRI ")
    }

    /// Ready if the input ends while a JSON request is being answered. Before that, the request itself reads.
    pub(super) fn poll_input_end(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.slot.usage().has_json_calls() && self.peeked.len() < READ_AHEAD_BYTES_MAX {
            let mut bytes = [0; 256];
            let mut buffer = ReadBuf::new(&mut bytes);
            ready!(self.poll_receive(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.peeked.extend_from_slice(buffer.filled());
        }
        Poll::Pending
    }

    /// Logs a TLS handshake at a port without TLS. To HTTP, it is only an invalid request.
    fn warn_about_tls(&self, first_bytes: &[u8]) {
        // A handshake record, and the major version of all versions of TLS.
        if let (Either::Left(stream), [22, 3, ..]) = (&self.stream, first_bytes)
            && let (Ok(own), Ok(client)) = (stream.local_addr(), stream.peer_addr())
        {
            tracing::warn!(
                address = %own,
                client = %client.ip(),
                "got a connection with TLS, but this node has none: set tls-cert, tls-key and tls-ca on all nodes, or on none"
            );
        }
    }

    fn record_read(&mut self, bytes: usize) {
        self.slot.record_received();
        if let ConnectionTimeouts::Handshake {
            bytes: required, ..
        } = self.timeouts
            && self.timer.is_some()
        {
            self.read += bytes;
            if self.read >= required {
                self.timer = None;
                self.slot.complete_handshake();
            }
        }
    }

    fn record_write(&mut self) {
        if let (ConnectionTimeouts::OneRequest { timeout }, Some(timer)) =
            (self.timeouts, &mut self.timer)
        {
            timer.as_mut().reset((clock::now() + timeout).into());
            self.slot.usage().record_use();
        }
    }

    /// Fails if the connection has timed out, or was closed for a new one.
    fn check_idle(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.slot.is_closed(context) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let timer = self.timer.as_mut();
        if timer.is_some_and(|timer| timer.as_mut().poll(context).is_ready()) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.peeked.is_empty() {
            let count = self.peeked.len().min(buffer.remaining());
            buffer.put_slice(self.peeked.drain(..count).as_slice());
            return Poll::Ready(Ok(()));
        }
        self.poll_receive(context, buffer)
    }
}

impl Connection {
    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_write_blocked {
            self.has_skipped_read = true;
            return self.wait(context);
        }
        let before = buffer.filled().len();
        match self.poll_gated_read(context, buffer) {
            Poll::Ready(Ok(())) => {
                if !std::mem::replace(&mut self.has_received, true) {
                    self.warn_about_tls(&buffer.filled()[before..]);
                }
                self.record_read(buffer.filled().len() - before);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => self.wait(context),
        }
    }

    fn poll_gated_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Connection { stream, reads, .. } = self;
        let Some(reads) = reads else {
            return Pin::new(stream).poll_read(context, buffer);
        };
        let limit = ready!(reads.poll_read_limit(context, |it| poll_readable(stream, it)));
        let before = buffer.filled().len();
        let result = match limit {
            None => Pin::new(stream).poll_read(context, buffer),
            Some(limit) => {
                let part = buffer.initialize_unfilled_to(limit.min(buffer.remaining()));
                let mut part = ReadBuf::new(part);
                let result = Pin::new(stream).poll_read(context, &mut part);
                let count = part.filled().len();
                buffer.advance(count);
                result
            }
        };
        reads.record_read(buffer.filled().len() - before);
        result
    }

    /// Pending, unless the connection has timed out or was closed.
    fn wait<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        self.check_idle(context)?;
        Poll::Pending
    }

    fn after_write<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.record_write();
        }
        self.after_flush(context, written)
    }

    fn after_flush<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.is_write_blocked = written.is_pending();
        if !self.is_write_blocked && std::mem::take(&mut self.has_skipped_read) {
            context.waker().wake_by_ref();
        }
        match written {
            Poll::Ready(written) => Poll::Ready(written),
            Poll::Pending => self.wait(context),
        }
    }
}

/// Ready if a read may return something.
fn poll_readable(stream: &Either<Socket, ServerStream>, context: &mut Context<'_>) -> Poll<()> {
    match stream {
        Either::Left(socket) => socket.poll_readable(context),
        Either::Right(tls) => match tls.get_ref() {
            (socket, session) if session.wants_read() => socket.poll_read_ready(context).map(drop),
            // It has decrypted more than was read, or has received the end.
            _ => Poll::Ready(()),
        },
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// TLS keeps some written bytes, which a caller that does not read blocks here.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.after_flush(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Runs the protocol of a connection until it ends, or until `abort`. When `closing` is ready, it calls `shut_down`, and
/// waits at most for the time that `closing` returns.
pub(super) async fn drive<P: Future>(
    mut protocol: Pin<&mut P>,
    shut_down: impl FnOnce(Pin<&mut P>),
    closing: impl Future<Output = Duration>,
    abort: impl Future<Output = ()>,
) {
    let mut abort = pin!(abort);
    let time_left = tokio::select! {
        // The callers see any error themselves.
        _ = protocol.as_mut() => return,
        () = abort.as_mut() => return,
        time_left = closing => time_left,
    };
    shut_down(protocol.as_mut());
    tokio::select! {
        _ = protocol => {}
        () = abort => {}
        () = tokio::time::sleep(time_left) => {}
    }
}

/// What TLS has established about the client of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsClient {
    /// The DNS names and URIs in its certificate, as written there. Empty if it has sent none.
    pub names: Arc<[String]>,
}

/// The origin of a call, and the limit on waiting calls of its connection. These keep HTTP/2 streams, and
/// the other calls need some too.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    waiting_calls: Limit,
    client: IpAddr,
    id: u64,
    tls: Option<TlsClient>,
    certificate_validity: Option<RangeInclusive<u64>>,
    closing: CancellationToken,
    usage: Arc<ConnectionUsage>,
}

impl ConnectionInfo {
    /// `id` is unique at the port.
    pub(super) fn new(
        client: IpAddr,
        id: u64,
        max: usize,
        caller: Option<&fencepost_tls::Caller>,
        closing: CancellationToken,
        usage: Arc<ConnectionUsage>,
    ) -> Self {
        ConnectionInfo {
            waiting_calls: Limit::new(max),
            client,
            id,
            tls: caller.map(|caller| TlsClient {
                names: Arc::clone(&caller.names),
            }),
            certificate_validity: caller.and_then(fencepost_tls::Caller::validity),
            closing,
            usage,
        }
    }

    /// Cancelled when the connection will close soon: long streams must end.
    pub(crate) fn closing(&self) -> &CancellationToken {
        &self.closing
    }

    /// What TLS has established about the client. `None` without TLS.
    #[must_use]
    pub fn tls(&self) -> Option<&TlsClient> {
        self.tls.as_ref()
    }

    /// The first and the last second of the client's certificate, since 1970.
    pub(crate) fn certificate_validity(&self) -> Option<RangeInclusive<u64>> {
        self.certificate_validity.clone()
    }

    /// The address of the client. Addresses that usually belong to one machine count as one.
    #[must_use]
    pub fn client(&self) -> IpAddr {
        self.client
    }

    /// The number of the connection, which is unique at the port.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn load(&self) -> &Arc<ConnectionLoad> {
        self.usage.load()
    }

    pub(crate) fn waiting_calls(&self) -> &Limit {
        &self.waiting_calls
    }
}
