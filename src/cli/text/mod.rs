//! How values are written in arguments and in output.
//!
//! [`duration`] and [`time`] parse and format times, [`shell`] quotes the commands that messages suggest, and
//! [`lenient`] accepts lists and variables as scripts write them. Nothing here prints or calls a cluster.

pub(crate) mod duration;
pub(crate) mod lenient;
pub(crate) mod shell;
pub(crate) mod time;
