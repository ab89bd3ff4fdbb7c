//! Notices that an HTTP/1 caller has closed its sending side, without ending its request.
//!
//! A caller such as `nc -N` still wants its response (RFC 9112, section 9.6). But a waiter that has gone looks the same, and
//! must not get a lock. hyper either drops the request, or does not read while it is answered. So this module reads instead.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::{Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;

use super::Connection;

/// An extension of an HTTP/1 request: cancelled when its caller has closed at least its sending side.
#[derive(Clone, Debug, Default)]
pub(crate) struct InputEnd(pub(crate) CancellationToken);

/// A connection that hyper and [`SharedConnection::watch`] use in turn, in the same task.
pub(super) struct SharedConnection(Mutex<Connection>);

impl SharedConnection {
    pub(super) fn new(connection: Connection) -> Self {
        Self(Mutex::new(connection))
    }

    /// Reports the end of the input to a request. Poll it after that request. Returns only if the connection breaks.
    pub(super) async fn watch(&self, end: &InputEnd) -> io::Error {
        match poll_fn(|context| self.lock().poll_input_end(context)).await {
            // TLS reports an end without its closing message in this way.
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => error,
            _ => {
                end.0.cancel();
                std::future::pending().await
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for &SharedConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for &SharedConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.lock()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.lock()).poll_write_vectored(context, slices)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock()).poll_shutdown(context)
    }
}
