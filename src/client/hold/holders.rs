//! The successive holders of a resource. For leader election, these are the leaders.

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::Token;

use crate::api::Client;
use crate::api::watch::{Change, Follower, Update, WatchEvent};
use crate::base::error::Error;

/// The holder of a resource, with its token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentHolder {
    /// The holder.
    pub holder: Holder,
    /// The token of the grant.
    pub token: Token,
}

/// The successive holders of one resource; see [`Client::holders`].
pub struct Holders {
    follower: Follower,
    current: Option<CurrentHolder>,
    /// The last returned value; `None` before the first one.
    last_returned: Option<Option<CurrentHolder>>,
}

impl Client {
    /// Follows the holder of `resource`: the current one, and then each change. It never goes back in time. If
    /// several changes follow each other quickly, it may return only the last. To get every event, use
    /// [`watch`](Self::watch).
    #[must_use]
    pub fn holders(&self, resource: &ResourceName) -> Holders {
        Holders {
            follower: Follower::new(self, resource, None),
            current: None,
            last_returned: None,
        }
    }
}

impl Holders {
    /// Returns the current holder, and on later calls the next one; `None` if the resource is free. It is
    /// cancel safe.
    ///
    /// Once the cluster has answered, this waits through any outage. The holder may have lost the resource by
    /// the time this returns, so send its token with every request that depends on it.
    ///
    /// # Errors
    ///
    /// If the cluster cannot be reached at first, if it refuses this client, if a response is not valid, or
    /// if the client is closed.
    pub async fn next(&mut self) -> Result<Option<CurrentHolder>, Error> {
        loop {
            match self.follower.next().await {
                Ok(Update::Events(events)) => apply(&mut self.current, events),
                Ok(Update::Read(grant)) => {
                    self.current = grant.map(|grant| CurrentHolder {
                        holder: grant.holder,
                        token: grant.token,
                    });
                }
                Err(error) if self.last_returned.is_some() && error.may_retry() => {}
                Err(error) => return Err(error),
            }
            if self.last_returned.as_ref() != Some(&self.current) {
                self.last_returned = Some(self.current.clone());
                return Ok(self.current.clone());
            }
        }
    }
}

/// Applies the events of one log entry.
fn apply(current: &mut Option<CurrentHolder>, events: Vec<WatchEvent>) {
    for event in events {
        match event.change {
            Change::Granted { token, .. } => {
                let holder = event.holder;
                *current = Some(CurrentHolder { holder, token });
            }
            Change::Ended { token, .. }
                if current.as_ref().is_some_and(|holder| holder.token == token) =>
            {
                *current = None;
            }
            _ => {}
        }
    }
}
