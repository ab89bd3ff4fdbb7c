//! Tells from a gRPC status how a connection or a stream has failed.

use std::error::Error as _;

use tonic::{ConnectError, Status};

/// The error of h2 for RST_STREAM.
const RESET_RECEIVED: &str = "stream error received";

/// Returns whether no connection could be made, so that nothing was sent.
pub(crate) fn is_connect_error(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Returns whether the other side has ended or reset a call, and its connection is intact.
pub(crate) fn is_end_of_call(status: &Status) -> bool {
    status.source().is_none() || root_cause(status).starts_with(RESET_RECEIVED)
}

/// The innermost cause of a failed connection: the error of the operating system.
pub(crate) fn root_cause(status: &Status) -> String {
    let Some(mut error) = status.source() else {
        return status.message().to_owned();
    };
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
