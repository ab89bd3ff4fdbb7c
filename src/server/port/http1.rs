//! HTTP/1 with one response for each connection, so that callers cannot pile up responses.

use std::{future::poll_fn, io, time::Duration};

use fencepost_tls::PortTls;
use hyper::{body::Incoming, server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tonic::{
    codegen::{Service, http::Request},
    service::Routes,
};

use super::{ConnectionLimit, ConnectionTimeouts, Listener};

/// The read buffer, which also limits the headers of a request. hyper allows no smaller one.
pub(super) const BUFFER_BYTES: usize = 8 << 10;

/// How an HTTP/2 client says hello.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0";
const REFUSE_HTTP2: &[u8] =
    b"HTTP/1.1 505 HTTP Version Not Supported\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// Answers one request on each connection. `timeout` limits how long a client may take to send it, and to
/// read each part of the response.
pub(crate) async fn serve_once(
    timeout: Duration,
    tls: Option<PortTls>,
    listener: Listener,
    connection_limit: ConnectionLimit,
    routes: impl Into<Routes>,
) -> ! {
    let routes = routes.into().prepare();
    loop {
        let connection = connection_limit
            .accept(&listener, ConnectionTimeouts::OneRequest { timeout })
            .await;
        let (routes, tls) = (routes.clone(), tls.clone());
        let connection_limit = connection_limit.clone();
        tokio::spawn(async move {
            let secured = connection.secure(tls.as_ref(), &connection_limit).await;
            let Some((connection, _)) = secured else {
                return;
            };
            let service =
                service_fn(move |request: Request<Incoming>| routes.clone().call(request));
            let mut exchange = Builder::new()
                .keep_alive(false)
                .half_close(true)
                .max_buf_size(BUFFER_BYTES)
                // `Connection` has its own timeout.
                .header_read_timeout(None)
                .serve_connection(TokioIo::new(connection), service);
            // The client sees any error itself.
            let _ = poll_fn(|context| exchange.poll_without_shutdown(context)).await;
            let parts = exchange.into_parts();
            let is_http2 = parts.read_buf.starts_with(HTTP2_PREFACE);
            let end = end_connection(parts.io.into_inner(), is_http2);
            let _ = tokio::time::timeout(timeout, end).await;
        });
    }
}

/// Closes a connection. hyper sends nothing to clients of HTTP/2, such as a gRPC client with the wrong port. They
/// recognize an answer of HTTP/1, and can then name the mistake.
async fn end_connection(
    mut connection: impl AsyncRead + AsyncWrite + Unpin,
    is_http2: bool,
) -> io::Result<()> {
    if !is_http2 {
        return connection.shutdown().await;
    }
    connection.write_all(REFUSE_HTTP2).await?;
    connection.shutdown().await?;
    // If data remained unread, the system would reset the connection, and the client might not get the answer.
    tokio::io::copy(&mut connection, &mut tokio::io::sink()).await?;
    Ok(())
}
