//! [`Client`], and its methods for the calls of the protocol: acquire, renew, release, read, watch and administer.
//!
//! [`client`] defines the type, and most other modules add the methods for one subject. A method builds the protobuf
//! request, passes it to `call`, and validates the response ([`convert`]). Nothing here keeps a lease alive: `hold`
//! does that. But [`cleanup`] retries releases and withdrawals in the background.

mod acquisition;
pub(crate) mod admin;
pub(crate) mod callers;
mod cleanup;
mod client;
mod close;
pub(crate) mod convert;
mod feedback;
pub(crate) mod history;
pub(crate) mod holder;
pub(crate) mod locks;
pub(crate) mod read;
pub(crate) mod register;
mod renew;
pub(crate) mod revoke;
pub(crate) mod status;
pub(crate) mod ticket;
pub(crate) mod watch;
pub(crate) mod withdraw;

pub use client::{Client, Environment};
