//! The Rust driver of the conformance suite as a program.

#![allow(
    clippy::disallowed_methods,
    reason = "a benchmark reads clocks to measure"
)]

#[path = "../../../tests/system/cluster/languages/rust_driver.rs"]
mod rust_driver;

#[tokio::main]
async fn main() {
    rust_driver::run().await;
}
