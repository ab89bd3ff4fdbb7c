//! One module for each command, with the command's name. A larger command is a folder.
//!
//! A module has the command's `Args`, whose doc comments are its `--help`, and a function `run`. [`wait`] is a short
//! example. `main.rs` lists the steps to add a command.
//!
//! A command imports no other command, so you can change one without reading the rest. When a second command needs a
//! piece of code, move that code to the shared folder that has its job.

pub(crate) mod acquire;
pub(crate) mod bench;
pub(crate) mod callers;
pub(crate) mod cert;
pub(crate) mod cluster;
pub(crate) mod completions;
#[cfg(feature = "node")]
pub(crate) mod demo;
pub(crate) mod detach;
#[cfg(feature = "node")]
pub(crate) mod dev;
pub(crate) mod guard;
pub(crate) mod history;
pub(crate) mod hold;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod man;
pub(crate) mod raise_floor;
#[cfg(feature = "node")]
pub(crate) mod ready;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod resume;
pub(crate) mod revoke;
#[cfg(feature = "node")]
pub(crate) mod serve;
pub(crate) mod status;
pub(crate) mod token;
pub(crate) mod ui;
pub(crate) mod wait;
pub(crate) mod watch;
pub(crate) mod whoami;
