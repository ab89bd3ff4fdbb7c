//! Keeps a plain lock and the shared lock of the same name apart, because the two would not exclude each other. While
//! one is in use, the leader refuses new requests for the other.
//!
//! The leader checks this before it proposes the command, like the [`quotas`](super::quotas), because the state machine
//! knows only single resources. So the check catches a mistake, and is no guarantee: it does not see a request that is
//! still being committed.

use std::time::{Duration, Instant};

use fencepost_core::{grant::GrantStage, parts::shared_lock_of, resource::ResourceName};
use fencepost_issuer::{Acquire, Machine, Replica};
use fencepost_proto::failure::{Failure, Reason};

use super::{Admission, quotas::is_known};
use crate::api::base::{CallError, parts::is_shared_lock_in_use};

/// When to retry a request for a shared lock. Each refusal costs the leader a round trip to its followers.
const RETRY_AFTER: Duration = Duration::from_millis(500);

impl Admission {
    /// Fails if `acquire` is a new request for a plain lock or a shared lock, and the other one is in use.
    pub(in crate::api) async fn check_shared_lock(
        &self,
        acquire: &Acquire,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let resource = acquire.resource.as_str();
        let shared_lock = shared_lock_of(resource).map(|(name, _)| name);
        let conflicts = |machine: &Machine| match shared_lock {
            Some(name) => is_plain_lock_in_use(machine, name),
            None => is_shared_lock_in_use(machine, resource),
        };
        let passes = |term: Option<u64>| {
            let look = |replica: &Replica| {
                let machine = replica.machine();
                let is_current = term.is_none_or(|term| machine.applied().term == term);
                (is_current && !conflicts(machine)) || is_known(machine, acquire)
            };
            self.node.read_applied(look)
        };
        // A new leader may lack the last grants of earlier terms, and a deposed one the last releases.
        let term = self.node.leadership().borrow().term;
        if passes(Some(term)) == Some(true) {
            return Ok(());
        }
        Box::pin(self.node.read_barrier(deadline)).await?;
        if passes(None) != Some(false) {
            return Ok(());
        }
        let refusal = shared_lock.map_or_else(|| refuse_plain(resource), refuse_shared);
        Err(refusal.into())
    }
}

/// It names no holder, because the caller may lack the right to read the shared lock.
fn refuse_plain(name: &str) -> Failure {
    let message = format!(
        "`{name}` is in use as a shared lock, whose holders a plain lock does not exclude: take the exclusive or the \
         shared side, as in `fencepost hold {name} --exclusive`, or use another name"
    );
    Failure::new(Reason::Refused, message)
}

/// The mistake is the plain holder's, so this caller retries. OVERLOADED would shrink its congestion window, and
/// UNAVAILABLE would also count as an outage. The message names no holder, as in [`refuse_plain`].
fn refuse_shared(name: &str) -> Failure {
    let message = format!(
        "`{name}` is in use as a plain lock, which does not exclude the holders of a shared lock: let its holder take \
         the exclusive side, as in `fencepost hold {name} --exclusive`, or rename one of the locks"
    );
    Failure::new(Reason::Limit, message).retry_after(RETRY_AFTER)
}

/// Returns whether work runs under the plain lock `name`, or waits for it. A waiter counts, because it gets its grant
/// without another check. A resource of a shared lock is no plain lock, whatever lies below it.
fn is_plain_lock_in_use(machine: &Machine, name: &str) -> bool {
    let is_in_use = |resource: ResourceName| {
        let grant = machine.inspect(&resource);
        grant.is_some_and(|it| it.stage != GrantStage::Finished) || machine.queue_len(&resource) > 0
    };
    shared_lock_of(name).is_none() && ResourceName::new(name).is_ok_and(is_in_use)
}
