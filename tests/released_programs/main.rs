//! Rust programs and install commands for earlier releases keep working. `.ci/installs` makes real installations.
#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod install;
mod v_0fe82ac;
mod v_eb3ddfb;
