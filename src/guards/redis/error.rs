//! Errors of the Redis guard.

use fencepost_core::resource::ResourceName;

use super::VALUE_BYTES_MAX;

/// A failure of the Redis guard, as opposed to a [`Refusal`](crate::Refusal).
///
/// After [`RedisError::Redis`] the script may have run, or may still run; after any other error, nothing
/// changed. Repeating the call with the same sequencer is always safe.
#[derive(Debug, thiserror::Error)]
pub enum RedisError {
    /// Redis failed, or did not respond in time.
    #[error("Redis failed: {0}")]
    Redis(#[source] redis::RedisError),
    /// A key holds no valid mark, or the key of the value is not a string. The guard admits nothing for the
    /// resource until this is repaired, because the mark is unknown.
    #[error("a key in Redis is damaged: {0}")]
    Damaged(String),
    /// The server is not configured to keep marks.
    #[error("this Redis cannot keep marks: {0}")]
    Unfit(String),
    /// The prefix cannot be part of a key.
    #[error("the prefix \"{prefix}\" cannot be used: {reason}")]
    Prefix {
        /// The prefix, cut to 80 characters.
        prefix: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The value exceeds the size limit.
    #[error("the value for \"{resource}\" has {found} bytes, and the limit is {VALUE_BYTES_MAX}")]
    TooLong {
        /// The resource.
        resource: ResourceName,
        /// Its length in bytes.
        found: usize,
    },
    /// The reply is not one of the script's: there may be a proxy, or another script.
    #[error("Redis replied \"{0}\", which is not a reply of the guard's script")]
    UnexpectedReply(String),
}

/// Error codes of the script.
const SCRIPT_ERRORS: [&str; 3] = ["FENCEMARK", "FENCETYPE", "WRONGTYPE"];

impl From<redis::RedisError> for RedisError {
    fn from(error: redis::RedisError) -> Self {
        match error.code() {
            Some(code) if SCRIPT_ERRORS.contains(&code) => {
                Self::Damaged(error.detail().unwrap_or(code).to_owned())
            }
            _ => Self::Redis(error),
        }
    }
}

impl RedisError {
    /// True if the same call may succeed later: the connection broke, or Redis is starting, failing over or
    /// busy.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        match self {
            Self::Redis(error) => {
                error.is_io_error()
                    || matches!(
                        error.code(),
                        Some(
                            "LOADING"
                                | "TRYAGAIN"
                                | "CLUSTERDOWN"
                                | "MASTERDOWN"
                                | "READONLY"
                                | "BUSY"
                        )
                    )
            }
            _ => false,
        }
    }
}
