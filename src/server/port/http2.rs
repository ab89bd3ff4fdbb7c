//! HTTP/2 connections: their settings, and a task with its own memory account for each stream.

use std::{
    convert::Infallible,
    pin::{Pin, pin},
    sync::Arc,
    time::{Duration, Instant},
};

use hyper::{
    Request, Response,
    body::Incoming,
    rt::{Executor, Sleep, Timer},
    server::conn::http2::Builder,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::sync::Notify;

use super::{
    Budget, BudgetLimits, Connection, ConnectionBudget, ConnectionTimeouts,
    body::ResponseBody,
    connection::drive,
    open_connections::ConnectionUsage,
    resets::{CountResets, ResetTable},
    stream::{self, StreamUsage},
};
use crate::clock::{self, running};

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

/// Serves a connection until it ends. When `closing` is ready, the calls in progress have the time that it returns.
pub(super) async fn serve<F>(
    settings: Http2Settings,
    connection: Connection,
    budget: ConnectionBudget,
    reset_tables: &Budget,
    answer: impl Fn(Request<Incoming>) -> F,
    closing: impl Future<Output = Duration>,
) where
    F: Future<Output = Result<Response<ResponseBody>, Infallible>> + Send + 'static,
{
    let close = Arc::new(Notify::new());
    let streams = StreamExecutor {
        budget: budget.clone(),
        connection: connection.usage(),
        close: Arc::clone(&close),
    };
    let resets = ResetTable::new(budget, reset_tables, settings.streams_max);
    let connection = CountResets::new(connection, resets);
    let service = service_fn(answer);
    let connection = settings
        .builder(streams)
        .serve_connection(TokioIo::new(connection), service);
    let connection = pin!(connection);
    drive(
        connection,
        |it| it.graceful_shutdown(),
        closing,
        close.notified(),
    )
    .await;
}

/// The stream of the current call.
pub(super) fn current_stream() -> Arc<StreamUsage> {
    STREAM.get()
}

impl Http2Settings {
    pub(super) fn is_streaming(&self, path: &str) -> bool {
        let method = path.rsplit('/').next();
        method.is_some_and(|method| self.streaming_methods.contains(&method))
    }

    /// Compares `streaming_methods` with the encoded `FileDescriptorSet`s of a port. A missing method would pass all
    /// other short tests, because its streams fail only after the stall timeout.
    #[cfg(test)]
    pub(crate) fn assert_lists_streaming_methods(&self, descriptors: &[&[u8]]) {
        use prost::Message as _;

        let streaming: Vec<_> = descriptors
            .iter()
            .flat_map(|set| prost_types::FileDescriptorSet::decode(*set).unwrap().file)
            .flat_map(|file| file.service)
            .flat_map(|service| service.method)
            .filter(|method| method.client_streaming())
            .map(|method| method.name().to_owned())
            .collect();
        assert_eq!(streaming, self.streaming_methods);
    }

    fn builder(&self, streams: StreamExecutor) -> Builder<StreamExecutor> {
        let mut builder = Builder::new(streams);
        builder
            .timer(PingTimer)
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

/// Skips the suspensions of this process. It would otherwise close connections whose answers it has had no time to read, together
/// with the calls that have arrived on them.
struct PingTimer;

impl Timer for PingTimer {
    fn sleep(&self, time: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(running::sleep(time))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(clock::now()))
    }
}

impl Sleep for running::Sleep {}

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
