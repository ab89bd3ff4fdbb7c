//! How a command talks to a cluster.
//!
//! [`connection`] has the options that select a cluster. [`caller::run`] turns them into a [`caller::Caller`]: a client
//! that also prints results, and explains failed calls. Most commands need nothing else from here.
//!
//! The other modules have the steps that several commands share:
//!
//! - To take a lock: [`holder`] names the holder, [`queue`] reports on its wait, and [`granted`] prints the grant.
//! - To take the lock of another process: [`tickets`].
//! - To recognize a grant of an enclosing `hold`: [`outer_hold`].
//! - To recognize a shared lock: [`shared_lock`]. To read the semaphore and the shared lock of a name: [`parts`].
//! - To act on a grant later: [`grant_notes`] remembers its holder, and [`target_grant`] reports the outcome.
//! - To judge the cluster: [`quorum`] reads one status, [`answers`] asks every node, and [`health`] finds how many
//!   failures the cluster survives. `readiness` asks only the node on this machine.
//! - To avoid a call that would be denied: [`permissions`].

pub(crate) mod answers;
pub(crate) mod caller;
mod client_warnings;
pub(crate) mod connection;
pub(crate) mod grant_notes;
pub(crate) mod granted;
pub(crate) mod health;
pub(crate) mod holder;
pub(crate) mod outer_hold;
pub(crate) mod parts;
pub(crate) mod permissions;
pub(crate) mod queue;
pub(crate) mod quorum;
#[cfg(feature = "node")]
pub(crate) mod readiness;
pub(crate) mod shared_lock;
pub(crate) mod target_grant;
pub(crate) mod tickets;

use fencepost_core::limits::LIST_PAGE_MAX;

/// The page size for lists: the largest that a node allows.
pub(crate) fn page_size() -> u32 {
    u32::try_from(LIST_PAGE_MAX).unwrap_or(u32::MAX)
}
