//! Shared locks: many holders together, or one alone, built from ordinary locks.
//!
//! A caller takes one ordinary lock of its side ([`acquisition`]), and then waits until the other side has no grant
//! with a lower token ([`turn`]). Tokens rise in the order of the log across all resources, so of two conflicting
//! callers exactly one waits for the other. The [`names`] and steps are those of `clients/SPECIFICATION.md`.

mod acquisition;
mod exclusive;
mod names;
mod request;
mod turn;
mod warnings;

pub use exclusive::HeldExclusive;
pub use names::SharedLockNames;

use std::pin::Pin;
use std::time::Duration;

use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};

use super::{HeldLock, Hold, HoldError};
use crate::api::Client;
use request::{Side, SideRequest};

/// A request to hold a shared lock together with others; see [`Client::hold_shared`]. Await it.
#[derive(Debug, Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct HoldShared(Hold);

/// A request to hold a shared lock alone; see [`Client::hold_exclusive`]. Await it.
#[derive(Debug, Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct HoldExclusive(pub(super) Hold);

impl Client {
    /// Holds the shared lock `name` (at most 149 characters) together with up to 255 others, but never together with
    /// an [exclusive](Self::hold_exclusive) holder. The result is an ordinary lock on one of the resources
    /// `NAME/shared/0` to `NAME/shared/255`. While it is in use, the cluster refuses a plain [`hold`](Self::hold)
    /// of `name`.
    ///
    /// Both sides need the right to read `NAME/`. Neither has an owner or a take-over, or can be detached, because a
    /// new token would lose its position in the order. Do not nest holds of one name: an exclusive caller waits for
    /// the outer hold, and later shared callers wait for that caller.
    ///
    /// If the other side is still in the way when the wait ends, [`HoldError::HeldByOther`] names its earliest holder.
    /// A revocation during the wait is [`HoldError::Ended`].
    pub fn hold_shared(&self, name: &ResourceName) -> HoldShared {
        HoldShared(self.hold(name))
    }

    /// Holds the shared lock `name` alone, once its earlier holders have ended. Later callers wait for this one,
    /// except for shared callers that arrive while it queues behind another exclusive caller. A wait that ends in that
    /// queue is [`HoldError::LeftQueue`]. The rules and errors of [`hold_shared`](Self::hold_shared) apply.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn collect(_: &[fencepost::sequencer::Sequencer]) {}
    /// # async fn example(client: fencepost::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let name = "catalog".parse()?;
    /// let held = client.hold_exclusive(&name).wait(Duration::from_secs(600)).await?;
    /// held.while_held(collect(held.sequencers())).await?;
    /// held.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn hold_exclusive(&self, name: &ResourceName) -> HoldExclusive {
        HoldExclusive(self.hold(name))
    }
}

impl HoldShared {
    /// The duration of the lease; see [`Hold::ttl`].
    pub fn ttl(self, ttl: Ttl) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Waits for at most `wait` in all, up to 24 h. Zero, the default, does not wait.
    pub fn wait(self, wait: Duration) -> Self {
        Self(self.0.wait(wait))
    }

    /// Limits how long the lock is held; see [`Hold::at_most`].
    pub fn at_most(self, maximum: Duration) -> Self {
        Self(self.0.at_most(maximum))
    }

    /// Replaces the timeout of the client for this hold; see [`Hold::timeout`].
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }

    /// Begins the holder name with `name`; see [`Hold::named`].
    pub fn named(self, name: &Holder) -> Self {
        Self(self.0.named(name))
    }
}

impl HoldExclusive {
    /// The duration of the lease; see [`Hold::ttl`]. A caller that crashes, even while it waits, stops new shared
    /// holders for this time.
    pub fn ttl(self, ttl: Ttl) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Waits for at most `wait` in all, up to 24 h. Zero, the default, does not wait.
    pub fn wait(self, wait: Duration) -> Self {
        Self(self.0.wait(wait))
    }

    /// Keeps both sides out for at least this time from when the hold returns; see [`Hold::at_least`].
    ///
    /// This is rarely what a scheduled job needs, so the client warns once: a caller that dies while it waits also stops
    /// the shared holders for this time. Put the minimum on a separate plain lock, and take the exclusive side inside it.
    pub fn at_least(self, minimum: Ttl) -> Self {
        Self(self.0.at_least(minimum))
    }

    /// Keeps the minimum hold after a failure too; see [`Hold::keep_after_failure`].
    pub fn keep_after_failure(self) -> Self {
        Self(self.0.keep_after_failure())
    }

    /// Allows an awaited hold to have a minimum; see [`Hold::release_on_mark_failed`].
    pub fn release_on_mark_failed(self) -> Self {
        Self(self.0.release_on_mark_failed())
    }

    /// Limits how long the lock is held; see [`Hold::at_most`].
    pub fn at_most(self, maximum: Duration) -> Self {
        Self(self.0.at_most(maximum))
    }

    /// Replaces the timeout of the client for this hold; see [`Hold::timeout`].
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }

    /// Begins the holder name with `name`; see [`Hold::named`].
    pub fn named(self, name: &Holder) -> Self {
        Self(self.0.named(name))
    }
}

impl IntoFuture for HoldShared {
    type Output = Result<HeldLock, HoldError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Dropping the future is safe: the client leaves the queue, and releases what it has acquired.
    fn into_future(self) -> Self::IntoFuture {
        let client = self.0.client.clone();
        let acquire = Box::pin(async move {
            let request = SideRequest::new(self.0, Side::Shared)?;
            request.run().await
        });
        Box::pin(async move { client.unless_closed("acquire", acquire).await })
    }
}

impl IntoFuture for HoldExclusive {
    type Output = Result<HeldExclusive, HoldError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Dropping the future is safe: the client leaves the queue, and releases what it has acquired.
    fn into_future(self) -> Self::IntoFuture {
        let client = self.0.client.clone();
        let acquire = Box::pin(async move {
            let name = self.0.resource.clone();
            let request = SideRequest::new(self.0, Side::Exclusive)?;
            let resource = request.names.exclusive();
            request
                .hold
                .wait_for_previous_run(|it| *it == resource)
                .await?;
            let lock = request.run().await?;
            Ok(HeldExclusive::new(name, lock, request.names.all()))
        });
        Box::pin(async move { client.unless_closed("acquire", acquire).await })
    }
}
