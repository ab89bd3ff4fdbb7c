//! gRPC over HTTP/2, with limits on what callers can make this node hold.

use std::{convert::Infallible, future::Future, pin::pin, sync::Arc, time::Duration};

use fencepost_tls::{Caller, PortTls};
use hyper::{body::Incoming, rt::Executor, server::conn::http2::Builder, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, sync::Notify};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{
    Code,
    body::Body,
    codegen::http::{Request, Response},
    service::Routes,
};

use super::{
    Budget, BudgetLimits, ConnectionBudget, ConnectionInfo, ConnectionLimit, ConnectionTimeouts,
    Listener, Router, TlsClient,
    body::{RequestBody, ResponseBody, out_of_memory},
    handshake::NewConnection,
    open_connections::{ConnectionUsage, client_network},
    stream::{self, StreamUsage},
};

/// HTTP/2 settings of a port.
#[derive(Clone, Copy, Debug)]
pub struct Http2Settings {
    /// The timeouts of a new connection.
    pub timeouts: ConnectionTimeouts,
    /// Open streams of one connection. Further ones wait in the caller's HTTP/2 stack.
    pub streams_max: u32,
    /// Streams of a connection that may be reset before they are handled. One more ends the connection,
    /// because it looks like a flood (CVE-2023-44487). The same happens if this node was paused and its
    /// callers gave up.
    pub pending_resets_max: usize,
    /// Methods whose callers send messages when they have some. The requests of all others must be complete
    /// within [`BudgetLimits::stall_timeout`].
    pub streaming_methods: &'static [&'static str],
    /// Bytes that one stream may send before they are read.
    pub stream_window_bytes: u32,
    /// Bytes that all streams of a connection may send before they are read.
    pub connection_window_bytes: u32,
    /// The limit on the headers of a call, as HPACK counts them: their text, and 32 bytes a field.
    pub headers_bytes_max: u32,
    /// How often a ping checks that the client is still there.
    pub ping_interval: Duration,
    /// How long a client may take to answer a ping.
    pub ping_timeout: Duration,
    /// Limits on the memory that all callers together can make this node hold.
    pub budget: BudgetLimits,
}

tokio::task_local! {
    static STREAM: Arc<StreamUsage>;
}

/// Protects the connection of the current call from being closed for a new one, because a member uses it.
pub fn protect_connection() {
    // Outside of this module's server there is no such connection.
    let _ = STREAM.try_with(|stream| stream.connection().protect());
}

/// Serves callers until `shutdown`, then waits for the calls in progress. If the future is dropped, these
/// may still finish in the background.
pub async fn serve(
    settings: Http2Settings,
    tls: Option<PortTls>,
    listener: TcpListener,
    connection_limit: ConnectionLimit,
    routes: Routes,
    shutdown: CancellationToken,
) {
    let listener = Listener::System(listener);
    let router = Router::new(routes);
    serve_on(settings, tls, listener, connection_limit, router, shutdown).await;
}

pub(crate) async fn serve_on(
    settings: Http2Settings,
    tls: Option<PortTls>,
    listener: Listener,
    connection_limit: ConnectionLimit,
    router: Router,
    shutdown: CancellationToken,
) {
    let connections = TaskTracker::new();
    let port = Arc::new(Port {
        settings,
        tls,
        connection_limit,
        budget: Budget::new(settings.budget),
        router,
    });
    for number in 0.. {
        let connection = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            accepted = port.connection_limit.accept(&listener, settings.timeouts) => accepted,
        };
        let closing = shutdown.child_token();
        connections.spawn(Arc::clone(&port).serve(connection, number, closing));
    }
    // New clients get an error immediately, and can try another node.
    drop(listener);
    connections.close();
    connections.wait().await;
}

/// What all connections of a port share.
struct Port {
    settings: Http2Settings,
    tls: Option<PortTls>,
    connection_limit: ConnectionLimit,
    budget: Budget,
    router: Router,
}

impl Port {
    /// Serves one connection until it ends. After `closing`, it ends once the calls in progress are done.
    async fn serve(self: Arc<Self>, new: NewConnection, number: u64, closing: CancellationToken) {
        let client = client_network(new.from.ip());
        let secured = tokio::select! {
            secured = new.secure(self.tls.as_ref(), &self.connection_limit) => secured,
            () = closing.cancelled() => None,
        };
        let Some((connection, caller)) = secured else {
            return;
        };
        let settings = self.settings;
        let budget = self.budget.connection();
        if caller
            .as_ref()
            .is_some_and(|caller| caller.names.is_empty())
        {
            budget.limit_to_own();
        }
        let streams = StreamExecutor {
            budget,
            connection: connection.usage(),
            close: Arc::default(),
        };
        let close = Arc::clone(&streams.close);
        // The other half of the streams stays free for calls that do not wait.
        let waiting_calls_max = settings.streams_max as usize / 2;
        let tls = caller.as_ref().map(|caller| TlsClient {
            names: Arc::clone(&caller.names),
        });
        let connection_info = ConnectionInfo::new(
            client,
            number,
            waiting_calls_max,
            tls,
            closing.clone(),
            connection.usage(),
        );
        let port = Arc::clone(&self);
        let service = service_fn(move |request| {
            Arc::clone(&port).handle_request(connection_info.clone(), request)
        });
        let connection = settings
            .builder(streams)
            .serve_connection(TokioIo::new(connection), service);
        let mut connection = pin!(connection);
        let time_left = tokio::select! {
            // The callers see any error themselves.
            _ = connection.as_mut() => return,
            () = close.notified() => return,
            () = closing.cancelled() => Duration::MAX,
            time_left = self.distrust(caller, number) => time_left,
        };
        closing.cancel();
        connection.as_mut().graceful_shutdown();
        tokio::select! {
            _ = connection => {}
            () = close.notified() => {}
            () = tokio::time::sleep(time_left) => {}
        }
    }

    async fn handle_request(
        self: Arc<Self>,
        connection_info: ConnectionInfo,
        request: Request<Incoming>,
    ) -> Result<Response<ResponseBody>, Infallible> {
        let stream = STREAM.get();
        let response = if stream.is_admitted() && stream.try_reserve_headers(request.headers()) {
            let is_streaming = self.settings.is_streaming(request.uri().path());
            let mut request = request
                .map(|body| Body::new(RequestBody::new(body, Arc::clone(&stream), is_streaming)));
            request.extensions_mut().insert(stream.budget().clone());
            request.extensions_mut().insert(connection_info);
            self.router.call(request).await?
        } else {
            out_of_memory().into_http()
        };
        if is_exhausted(&response) {
            stream.connection().record_refusal();
        }
        Ok(response.map(|body| ResponseBody::new(body, stream)))
    }

    /// Waits until new certificates and CAs exclude the caller. Returns how long its calls may still take.
    async fn distrust(&self, caller: Option<Caller>, number: u64) -> Duration {
        match self.tls.as_ref().zip(caller) {
            Some((tls, caller)) => tls.distrust(caller, number).await,
            None => std::future::pending().await,
        }
    }
}

/// Whether a call has failed with `RESOURCE_EXHAUSTED`. Without a response message, the status is in the headers.
fn is_exhausted(response: &Response<Body>) -> bool {
    let status = response.headers().get("grpc-status");
    status.is_some_and(|status| Code::from_bytes(status.as_bytes()) == Code::ResourceExhausted)
}

impl Http2Settings {
    fn is_streaming(&self, path: &str) -> bool {
        let method = path.rsplit('/').next();
        method.is_some_and(|method| self.streaming_methods.contains(&method))
    }

    fn builder(&self, streams: StreamExecutor) -> Builder<StreamExecutor> {
        let mut builder = Builder::new(streams);
        builder
            .timer(TokioTimer::new())
            // gRPC has no use for it, and both ends would handle it in each call.
            .auto_date_header(false)
            .max_concurrent_streams(self.streams_max)
            .max_pending_accept_reset_streams(self.pending_resets_max)
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(self.connection_window_bytes)
            .max_header_list_size(self.headers_bytes_max)
            .keep_alive_interval(self.ping_interval)
            .keep_alive_timeout(self.ping_timeout);
        builder
    }
}

#[derive(Clone, Debug)]
struct StreamExecutor {
    budget: ConnectionBudget,
    connection: Arc<ConnectionUsage>,
    close: Arc<Notify>,
}

impl<F> Executor<F> for StreamExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, answering: F) {
        let stream = StreamUsage::new(self.budget.clone(), Arc::clone(&self.connection));
        let close = Arc::clone(&self.close);
        // Otherwise the task would have a copy for each function that it is passed to.
        let answering = Box::pin(answering);
        tokio::spawn(async move {
            let answering = STREAM.scope(Arc::clone(&stream), answering);
            if !stream::run(&stream, answering).await {
                close.notify_one();
            }
        });
    }
}
