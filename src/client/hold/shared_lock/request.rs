//! A request for one side of a shared lock: its checked arguments, its deadline, and its reads of the grants.

use std::time::Duration;

use fencepost_core::limits::WAIT_MS_MAX;
use fencepost_core::resource::Holder;
use fencepost_core::token::TokenValue;

use super::names::{SLOTS, SharedLockNames};
use super::warnings;
use crate::api::Client;
use crate::base::clock::BootInstant;
use crate::base::cursor::Cursor;
use crate::base::error::Error;
use crate::base::outcome::LiveGrant;
use crate::hold::Hold;
use crate::hold::reads::list_all;

/// All slots fit into one page. It is no larger, because a node weighs a list by the size that it asks for.
const PAGE_SIZE: u32 = SLOTS;

#[derive(Clone, Copy)]
pub(super) enum Side {
    Shared,
    Exclusive,
}

/// A running hold of either side, whose input is valid.
pub(super) struct SideRequest {
    /// Has the name of the shared lock as its resource.
    pub(super) hold: Hold,
    pub(super) side: Side,
    pub(super) holder: Holder,
    pub(super) names: SharedLockNames,
    pub(super) deadline: BootInstant,
}

impl SideRequest {
    pub(super) fn new(mut hold: Hold, side: Side) -> Result<Self, Error> {
        if hold.wait > Duration::from_millis(WAIT_MS_MAX) {
            let limit = format!("it must be at most {WAIT_MS_MAX}");
            return Err(Error::invalid("hold", "wait_ms", limit));
        }
        hold.begin_if_scheduled();
        let holder = hold.prepare()?;
        let names = SharedLockNames::new(&hold.resource)?;
        warnings::warn_of_mistakes(&hold);
        Ok(Self {
            side,
            holder,
            names,
            deadline: hold.client.now().plus(hold.wait),
            hold,
        })
    }

    /// Adds the missing access rule. The node suggests only the resource of one call, such as a random slot.
    pub(super) fn explain_denial(&self, error: Error, right: &str) -> Error {
        let prefix = self.names.prefix();
        error.with_permission_hint(&format!("a shared lock needs `{right} = [\"{prefix}\"]`"))
    }

    /// Returns the grants of `side`, and the position from which a watch reports their ends.
    pub(super) async fn read(
        &self,
        side: Side,
        after_token: Option<TokenValue>,
    ) -> Result<(Vec<LiveGrant>, Cursor), Error> {
        // Only the first read has a token. The later ones are polls.
        let client =
            after_token.map_or_else(|| self.client().clone(), |_| self.client().continuing());
        let explain = |error| self.explain_denial(error, "read");
        match side {
            Side::Shared => {
                let prefix = self.names.slots_prefix();
                let listed = list_all(&client, &prefix, PAGE_SIZE, after_token).await;
                let (mut grants, cursor) = listed.map_err(explain)?;
                grants.retain(|grant| self.names.slot_of(&grant.resource).is_some());
                Ok((grants, cursor))
            }
            Side::Exclusive => {
                let resource = self.names.exclusive();
                let inspected = client.grant_with_cursor(&resource, after_token).await;
                let (grant, cursor) = inspected.map_err(explain)?;
                Ok((grant.into_iter().collect(), cursor))
            }
        }
    }

    pub(super) fn other_side(&self) -> Side {
        match self.side {
            Side::Shared => Side::Exclusive,
            Side::Exclusive => Side::Shared,
        }
    }

    pub(super) fn may_wait(&self) -> bool {
        !self.remaining().is_zero()
    }

    pub(super) fn remaining(&self) -> Duration {
        self.deadline.since(self.client().now())
    }

    pub(super) fn client(&self) -> &Client {
        &self.hold.client
    }
}
