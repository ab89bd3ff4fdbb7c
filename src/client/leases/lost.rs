//! The loss of a lock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::grant::EndedHow;
use fencepost_core::resource::ResourceName;
use fencepost_core::token::Token;

use crate::base::error::{Cause, Error};
use crate::transport::pipeline::SILENT;

/// The loss of a lock. It is final: the handle never becomes valid again.
#[derive(Debug, Clone)]
pub struct LockLost {
    pub(crate) resource: ResourceName,
    pub(crate) token: Token,
    pub(crate) reason: LossReason,
    /// The last failed renewal before the loss.
    pub(crate) cause: Option<Arc<Error>>,
    /// For how long this process was stalled, if that explains the loss.
    pub(crate) stall: Option<Duration>,
}

/// The reason for the loss of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossReason {
    /// No renewal was acknowledged in time. The lease may still live in the cluster for a moment. The client
    /// releases it in the background.
    NotRenewed,
    /// The cluster reports that the grant was revoked, superseded or released, or that it expired.
    Ended(EndedHow),
    /// The cluster does not know the grant.
    Unknown,
    /// This process released or detached the lock, or dropped the handle.
    Released,
    /// The runtime that renewed the lease has shut down.
    RuntimeStopped,
}

impl LockLost {
    /// The reason for the loss.
    #[must_use]
    pub fn reason(&self) -> LossReason {
        self.reason
    }

    /// Returns whether the same job can succeed if it runs again later. False if the runtime has shut down.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.reason != LossReason::RuntimeStopped
    }

    /// The resource.
    #[must_use]
    pub fn resource(&self) -> &ResourceName {
        &self.resource
    }

    /// The token of the grant.
    #[must_use]
    pub fn token(&self) -> Token {
        self.token
    }

    /// The error of the last renewal, if it failed.
    #[must_use]
    pub fn cause(&self) -> Option<&Error> {
        self.cause.as_deref()
    }
}

impl fmt::Display for LockLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, token) = (&self.resource, self.token);
        write!(f, "{resource} is not held any more (token {token}): ")?;
        match self.reason {
            LossReason::NotRenewed => f.write_str("no renewal was acknowledged in time")?,
            LossReason::Ended(how) => write!(f, "the grant is {how}")?,
            LossReason::Unknown => f.write_str("the cluster does not know this grant")?,
            LossReason::Released => f.write_str("it was released or detached")?,
            LossReason::RuntimeStopped => {
                f.write_str("the runtime that renewed it has shut down")?
            }
        }
        // A busy holder is often late, and a longer TTL does not help if its node is dead. So the failure comes first.
        match self.cause() {
            Some(cause) if self.stall.is_none() => write!(f, "; {cause}")?,
            Some(cause) if is_timeout(cause) => {
                f.write_str("; the last renewal timed out, because of the stall or an outage")?
            }
            Some(cause) => write!(f, "; the last renewal failed: {cause}")?,
            None => {}
        }
        if let Some(stall) = self.stall {
            write!(
                f,
                "; this process was stalled for {:.1} s: it was paused, had no CPU time, or blocked its runtime. \
                 A longer TTL outlasts such a stall",
                stall.as_secs_f64()
            )?;
        }
        Ok(())
    }
}

/// Returns whether the client gave up waiting. A stall causes that at a healthy node too.
fn is_timeout(error: &Error) -> bool {
    match error.last_cause() {
        Some(Cause::NoAnswer { .. }) => true,
        Some(Cause::ConnectionBroken { detail, .. }) => detail.ends_with(SILENT),
        Some(Cause::Unreachable { detail, .. }) => detail.contains("timed out"),
        Some(_) => false,
        None => error.may_retry(),
    }
}

impl std::error::Error for LockLost {}
