//! Gets a grant on one side of a shared lock, and gives it back unless its turn comes.

use std::collections::BTreeSet;

use fencepost_core::grant::EndedHow;
use fencepost_core::resource::ResourceName;

use super::names::SLOTS;
use super::request::{Side, SideRequest};
use super::turn;
use crate::api::Client;
use crate::base::error::Error;
use crate::base::loss_reason::LossReason;
use crate::base::outcome::LiveGrant;
use crate::hold::reads::retry_until;
use crate::hold::{HeldLock, HoldError};
use crate::leases::cleanup::BRIEF_WAIT;

/// How many slots a caller tries before it queues for one, where it cannot starve.
const SLOT_TRIES: u32 = 4;

const NOT_DETACHABLE: &str =
    "it belongs to a shared lock, where a new token would lose its position in the order";

impl SideRequest {
    /// Returns the lock once its holder may work. Its events and its minimum hold begin only then.
    pub(super) async fn run(&self) -> Result<HeldLock, HoldError> {
        let pending = self.hold.begin();
        let mut result = self
            .client()
            .unless_in_outage(self.deadline, self.acquire())
            .await;
        if let Err(
            HoldError::HeldByOther { resource, .. } | HoldError::LeftQueue { resource, .. },
        ) = &mut result
        {
            resource.clone_from(&self.hold.resource);
        }
        pending.end(&result);
        let mut lock = result?;
        lock.why_not_detachable = Some(NOT_DETACHABLE);
        lock.start_work(self.hold.limits);
        Ok(lock)
    }

    /// Starts again with a new grant whenever one expires during the wait.
    async fn acquire(&self) -> Result<HeldLock, HoldError> {
        loop {
            let granted = match self.side {
                Side::Shared => self.acquire_slot().await,
                Side::Exclusive => self.queue_for(self.names.exclusive()).await,
            };
            let mut lock = match granted {
                Err(error) if error.has_missed_turn() && self.may_wait() => continue,
                granted => granted?,
            };
            let waited = turn::wait(self, &lock).await;
            let Err(error) = waited else {
                return Ok(lock);
            };
            let has_expired = matches!(
                lock.check().map_err(|lost| lost.reason()),
                Err(LossReason::NotRenewed | LossReason::Ended(EndedHow::Expired))
            );
            // The program may end with this error. The release continues in the background.
            let release = tokio::time::timeout(BRIEF_WAIT, lock.give_back()).await;
            let is_released = matches!(release, Ok(Ok(_)));
            match error {
                HoldError::Ended { .. } if has_expired && self.may_wait() => {}
                // The error of a read would say that nothing has happened.
                HoldError::Failed(error) if !is_released => {
                    return Err(error.for_operation("acquire", true).into());
                }
                error => return Err(error),
            }
        }
    }

    /// Tries random slots, and then waits for one. After a failure it tries no other: the request may still be granted.
    async fn acquire_slot(&self) -> Result<HeldLock, HoldError> {
        let (mut free, mut tries) = (Vec::<u32>::new(), 0);
        let mut client = self.client().clone();
        loop {
            let refusal = match self.try_slot(&client, self.pick_slot(&free)).await {
                Err(refusal @ HoldError::HeldByOther { .. }) => refusal,
                result => return result,
            };
            tries += 1;
            client = client.continuing();
            free = self.free_slots().await?;
            if free.is_empty() || tries == SLOT_TRIES {
                return match self.may_wait() {
                    true => self.queue_for(self.pick_slot(&free)).await,
                    false => Err(refusal),
                };
            }
        }
    }

    /// Returns a random one of `free`, or of all slots if there is none.
    fn pick_slot(&self, free: &[u32]) -> ResourceName {
        let slots: Vec<u32> = match free {
            [] => (0..SLOTS).collect(),
            _ => free.to_vec(),
        };
        let index = self.client().state.rng.below(slots.len());
        self.names.slot(slots[index])
    }

    async fn free_slots(&self) -> Result<Vec<u32>, Error> {
        let list = || self.read(Side::Shared, None);
        let (grants, _) = retry_until(self.client(), self.deadline, list).await?;
        let number = |grant: &LiveGrant| self.names.slot_of(&grant.resource);
        let held: BTreeSet<u32> = grants.iter().filter_map(number).collect();
        Ok((0..SLOTS).filter(|slot| !held.contains(slot)).collect())
    }

    async fn try_slot(&self, client: &Client, slot: ResourceName) -> Result<HeldLock, HoldError> {
        let timeout = client.timeout;
        let hold = client.hold(&slot).ttl(self.hold.limits.lease());
        // The call outlasts an outage for as long as a waiting one would.
        let hold = hold.timeout(timeout.saturating_add(self.remaining()));
        let result = hold.acquire(&self.holder).await;
        let mut lock = result.map_err(|error| self.explain_denied_hold(error))?;
        lock.client.set_timeout(timeout);
        Ok(lock)
    }

    async fn queue_for(&self, resource: ResourceName) -> Result<HeldLock, HoldError> {
        let hold = self.client().hold(&resource).ttl(self.hold.limits.lease());
        let hold = hold.wait(self.remaining());
        let result = hold.acquire(&self.holder).await;
        hold.warn_if_nested(&result, || hold.is_held_here(&self.holder));
        result.map_err(|error| self.explain_denied_hold(error))
    }

    fn explain_denied_hold(&self, error: HoldError) -> HoldError {
        match error {
            HoldError::Failed(error) => self.explain_denial(error, "hold").into(),
            refusal => refusal,
        }
    }
}
