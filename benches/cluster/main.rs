//! Benchmarks of whole clusters: three `fencepost serve` processes with durable storage, on loopback.
//!
//!     cargo bench --bench cluster -- register    # latency of the guard register
//!     cargo bench --bench cluster -- tickets     # a resume, compared with an acquire
//!
//! `fencepost bench` measures throughput and latency of any running cluster. The benchmarks assert nothing.
//! Their results go to `docs/benchmarks.md`, with the machine that they were measured on.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a benchmark reads clocks to measure, and a panic is its failure"
)]

mod register;
mod tickets;

const USAGE: &str = "usage: cargo bench --bench cluster -- [register] [tickets]";

#[tokio::main]
async fn main() {
    // Cargo adds `--bench`; all other arguments name benchmarks. Without names, all of them run.
    let selected: Vec<String> = std::env::args()
        .skip(1)
        .filter(|argument| argument != "--bench")
        .collect();
    if let Some(unknown) = selected
        .iter()
        .find(|name| !["register", "tickets"].contains(&name.as_str()))
    {
        eprintln!("unknown benchmark {unknown}; {USAGE}");
        std::process::exit(2);
    }
    let is_selected =
        |name: &str| selected.is_empty() || selected.iter().any(|selected| selected == name);
    if is_selected("register") {
        register::measure().await;
    }
    if is_selected("tickets") {
        tickets::measure().await;
    }
}
