//! Tests `fencepost guard probe` with services in Python. The correct service passes, and each faulty one fails only the
//! check for its mistake. Also runs the Python snippets of the guides to guards.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test reads clocks to bound its waiting, and a panic is its failure"
)]

mod correct_services;
mod faulty_services;
mod guard_layer;
mod guide;
mod probe_run;
mod service;
mod tls;
mod unreachable;
mod usage;
