//! The values and services that all layers use: addresses, errors, options, outcomes, the clock and the log.
//!
//! Nothing here uses the network. Time and random numbers come from [`clock`] and [`rng`], so that a simulation can
//! replace them. The application's listener ([`events`]) and subscriber ([`log`]) run on separate threads, where they
//! cannot delay a renewal.

pub(crate) mod address;
pub(crate) mod backoff;
pub(crate) mod clock;
pub(crate) mod closing;
pub(crate) mod cursor;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod log;
pub(crate) mod loss_reason;
pub(crate) mod outcome;
mod repeats;
pub(crate) mod request;
pub(crate) mod rng;
pub(crate) mod settings;
