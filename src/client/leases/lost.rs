//! The loss of a lock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::resource::ResourceName;
use fencepost_core::token::Token;

use crate::base::error::{Cause, Error, ErrorKind};
use crate::base::loss_reason::LossReason;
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

impl LockLost {
    /// The reason for the loss.
    #[must_use]
    pub fn reason(&self) -> LossReason {
        self.reason
    }

    /// Returns whether the same job can succeed if it runs again later. False if the client is closed, or its runtime has
    /// shut down.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.reason.is_temporary()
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

    /// For how long this process was paused, had no CPU time, or blocked its runtime, if that explains the loss.
    #[must_use]
    pub fn stall(&self) -> Option<Duration> {
        self.stall
    }

    /// The message without its advice on the TTL, for a program that gives its own.
    #[must_use]
    pub fn without_advice(&self) -> impl fmt::Display {
        fmt::from_fn(|f| self.describe(f))
    }

    /// The message without the resource and the token, for a program that names the lock itself.
    #[must_use]
    pub fn explanation(&self) -> impl fmt::Display {
        fmt::from_fn(|f| self.explain(f).and_then(|()| self.advise(f)))
    }

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, token) = (&self.resource, self.token);
        write!(f, "{resource} is not held any more (token {token}): ")?;
        self.explain(f)
    }

    fn advise(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stall {
            Some(_) => f.write_str(". A longer TTL outlasts such a stall"),
            None => Ok(()),
        }
    }

    fn explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.reason)?;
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
                "; this process was stalled for {:.1} s: it was paused, had no CPU time, or blocked its runtime",
                stall.as_secs_f64()
            )?;
        }
        Ok(())
    }

    /// The error with which the release of the lost lock ends.
    pub(crate) fn into_release_error(self) -> Error {
        let cause = self.cause().and_then(Error::last_cause).cloned();
        let (resource, reason) = (self.resource, self.reason);
        let error = Error::new("release", ErrorKind::Lost { resource, reason });
        error.with_effect(true).with_cause(cause, None)
    }
}

impl fmt::Display for LockLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe(f)?;
        self.advise(f)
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
