//! The clients of the chaos tests and of the simulation. They record what they see, for the checks.

pub mod caller;
pub mod client;
pub mod early_grants;
pub mod expiry_races;
pub mod guards;
pub mod http_script;
pub mod inspector;
pub mod library_client;
pub mod library_tickets;
pub mod library_watcher;
pub mod long_waiters;
pub mod minimum_holds;
pub mod queueing;
pub mod readers;
pub mod requester;
pub mod revoker;
pub mod tickets;
pub mod ttl_changes;
pub mod watcher;
