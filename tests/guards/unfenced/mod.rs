//! Services that cannot be fenced: recorded calls, and their results.

mod crashes;
pub(crate) mod fixture;
mod ledger;
mod listing;
mod names;
mod purge;
mod record;
mod send;
mod settle;
mod worker;
