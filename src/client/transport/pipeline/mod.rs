//! Sends the operations of a client to a node over one `Pipeline` stream, or as single calls if no stream works.
//!
//! A thousand operations in flight need a single HTTP/2 stream, and those that are ready at the same time share
//! one write.
//!
//! # Single calls
//!
//! A proxy may refuse or buffer streams. So a new stream first carries a *probe*, a request without an operation, and
//! takes operations only after the response. Until then they are [single calls](single_calls). If the probe fails, the
//! [`Connection`] opens the next stream after a pause.
//!
//! # Limits
//!
//! A [`PipelineStream`](stream::PipelineStream) limits each [`OperationClass`] separately, so that a thousand
//! calls in a queue do not delay the renewal of a lease. At the limit, callers proceed in the
//! order of their arrival. Calls that wait in a queue open further streams instead, because they can take
//! hours.
//!
//! The wait for a slot is part of an attempt, because the slots belong to one node and the next may have room. After
//! such a timeout, the client avoids the node only until its next response. Most calls find a slot, because
//! they have waited for the [congestion window](crate::routing::window) before their attempt.
//!
//! # Failures
//!
//! If a stream ends, each operation in flight fails immediately. It had no effect if the connection had not taken
//! it yet; otherwise its outcome is unknown, whatever the status of the stream says. The caller then retries it.
//!
//! A load balancer keeps a stream at one node. So a stream is *retired* when its node is silent or unavailable: it takes
//! no more operations, and ends with its last caller. A recall does not retire it, nor does a timeout while it completes
//! other operations.
//!
//! A proxy that reloads sends GOAWAY, and waits for the end of its streams. tonic does not report this, so a stream is
//! also replaced when it is 10 s old. Its successor then takes a new connection.
//!
//! HTTP/2 pings detect half-open connections, but a proxy may answer them for a dead node. So a stream also gets a
//! probe when it is silent and no timeout would end that soon, as with waits. It is aborted if it stays silent.

mod completion;
mod connection;
mod probe_timeout;
mod single_calls;
mod stream;

pub(crate) use completion::excuses;
pub(crate) use connection::Connection;

use std::pin::Pin;
use std::time::Duration;

use tonic::Status;

/// The silence before a probe, and the time for a response after it. As for the pings of HTTP/2, their sum is below the
/// 2 s for which a waiter keeps its position.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) const SILENT: &str = "the node sent nothing for too long";

/// The timer of an attempt. It returns when the attempt has timed out.
pub(crate) type Expiry<'a> = Pin<&'a mut (dyn Future<Output = ()> + Send + 'a)>;

/// Operations that share a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OperationClass {
    /// Reads, and acquires that do not wait.
    Request,
    /// Renewals. No other operation delays them.
    Renewal,
    /// Ends what a client already has. New requests never delay it.
    Maintenance,
    /// Acquires that wait in a queue, perhaps for hours.
    Wait,
}

/// Why an operation has no response.
#[derive(Debug)]
pub(crate) enum OperationError {
    /// The operation or its connection failed.
    Failed {
        status: Status,
        /// Whether the request may have left this machine.
        sent: bool,
    },
    /// The node or a proxy has ended the stream, but not the connection. The node may be healthy.
    StreamCut {
        detail: String,
        /// Whether the request may have left this machine.
        sent: bool,
    },
    /// The timeout expired.
    TimedOut {
        /// Whether the request may have left this machine.
        sent: bool,
    },
}

impl OperationError {
    pub(crate) fn failed(status: Status) -> Self {
        Self::Failed { status, sent: true }
    }
}
