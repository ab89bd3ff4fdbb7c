//! Tests whether an HTTP service refuses stale writers. This is the work behind `fencepost guard probe`.
//!
//! This crate is internal to the `fencepost` binary, and is published only so that the binary can be installed.
//! To test a guard from Rust, use `fencepost-conformance`.
//!
//! [`Run::new`] validates the [`Options`], and [`Run::execute`] returns a [`Report`]. The crate prints nothing, but
//! its findings name the flags of the command.
//!
//! # How it works
//!
//! The probe uses only HTTP, so the service can be written in any language. Each [`Check`] tests one rule of the
//! header contract, and `runner` runs them in order. The conformance kit tests the rules that apply to all guards, with
//! the service as its `subject`. The other checks test the rules for headers and status codes. `generator` gives each
//! check unused resources and tokens, `target` builds the requests from them, and `http_client` sends these.
//!
//! To add a check, add it to `CHECKS` in the file of its topic in `checks/`. In `tests/system/probe/services`, add the
//! mistake that it finds, and test it in `tests/system/probe`.

mod authorities;
mod backlog;
mod check;
mod checks;
mod exchange;
mod generator;
mod header_case;
mod http_client;
mod no_answer;
mod options;
mod report;
mod restart;
mod run;
mod runner;
mod subject;
mod target;
mod template;

pub use check::{Check, Finding, RunError};
pub use checks::all as all_checks;
pub use exchange::Exchange;
pub use generator::FIRST_TOKEN;
pub use http_client::Unreachable;
pub use options::{Header, Options, parse_prefix, parse_url};
pub use report::{CheckOutcome, CheckReport, Report, Summary};
pub use run::{OptionsError, Run};
