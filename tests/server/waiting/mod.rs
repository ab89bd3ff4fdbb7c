//! Waiting in a queue, as callers at any node see it.

mod failover;
mod listing;
mod order;
mod recalls;
