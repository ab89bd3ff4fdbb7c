//! The cost of a guarded write compared with an unguarded one, for each kind of resource, as a ratio in one
//! run.
//!
//!     cargo bench --bench guards                     # all of them, about five minutes
//!     cargo bench --bench guards -- postgres memory  # some of them
//!     cargo bench --bench guards -- stacks           # the usual stacks of other languages, only on request
//!     cargo bench --bench guards -- required         # groups, required fences and the idle timeout, only on request
//!
//! `postgres`, `mariadb` and `redis` fail if their server is not installed.
//!
//! Writes are as durable as in production: the databases sync each commit, and files are synced. In each
//! round the unguarded and the guarded writes take turns, beginning with another one each time, so that other
//! load on the machine affects all of them. A ratio compares the median latencies of one round; the output
//! has the median of all rounds, with its quartiles. Nothing is asserted here: the figures go to
//! `docs/benchmarks.md`, with the machine on which they were measured.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a bench reads clocks to measure, and a panic is its failure"
)]

mod file;
mod http;
mod mariadb;
mod memory;
mod object;
mod postgres;
mod redis;
mod required;
mod rounds;
mod sql;
mod sqlite;
mod stacks;

use std::{future::Future, pin::Pin};

use fencepost_guards::{
    Rules,
    resource::{IssuerName, ResourceName},
    sequencer::Sequencer,
    token::TokenValue,
};

/// Rows, or names, per writer: enough that no single one is hot.
const ROWS: u64 = 100;
/// Numbers of concurrent writers.
const CONCURRENCY: [u64; 2] = [1, 16];

type Measurement = (&'static str, fn(u64) -> Pin<Box<dyn Future<Output = ()>>>);

const MEASUREMENTS: [Measurement; 8] = [
    ("postgres", |writers| Box::pin(postgres::measure(writers))),
    ("mariadb", |writers| Box::pin(mariadb::measure(writers))),
    ("sqlite", |writers| Box::pin(sqlite::measure(writers))),
    ("redis", |writers| Box::pin(redis::measure(writers))),
    ("file", |writers| Box::pin(file::measure(writers))),
    ("object", |writers| Box::pin(object::measure(writers))),
    ("memory", |writers| Box::pin(memory::measure(writers))),
    ("http", |writers| Box::pin(http::measure(writers))),
];

fn main() {
    // Cargo adds `--bench`. Other arguments select measurements; without any, all of them run.
    let selected: Vec<String> = std::env::args()
        .skip(1)
        .filter(|argument| argument != "--bench")
        .collect();
    let names = MEASUREMENTS.map(|(name, _)| name);
    let names = [&names[..], &["stacks", "required"]].concat();
    let unknown = selected.iter().find(|name| !names.contains(&name.as_str()));
    assert!(
        unknown.is_none(),
        "{unknown:?} is not a measurement; there are: {}",
        names.join(" ")
    );
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    rounds::head();
    for (name, measure) in MEASUREMENTS {
        if selected.is_empty() || selected.iter().any(|selected| selected == name) {
            for writers in CONCURRENCY {
                runtime.block_on(measure(writers));
            }
        }
    }
    if selected.iter().any(|selected| selected == "stacks") {
        runtime.block_on(stacks::measure());
    }
    if selected.iter().any(|selected| selected == "required") {
        runtime.block_on(required::measure());
    }
}

/// The issuer of the tokens.
fn issuer() -> IssuerName {
    "bench".parse().unwrap()
}

fn rules() -> Rules {
    Rules::issued_by(issuer())
}

/// The sequencer of the holder of a row's resource.
fn sequencer(id: u64) -> Sequencer {
    Sequencer {
        issuer: issuer(),
        resource: ResourceName::new(format!("accounts/{id}")).unwrap(),
        token: TokenValue::new(123_456_789).unwrap(),
    }
}

/// The sequencers of all rows of one writer.
fn sequencers(writer: u64) -> Vec<Sequencer> {
    (0..ROWS).map(|n| sequencer(row(writer, n))).collect()
}

/// The row of a writer's write.
fn row(writer: u64, n: u64) -> u64 {
    writer * ROWS + n % ROWS
}

/// The index of a write's row among those of its writer.
fn at(n: u64) -> usize {
    usize::try_from(n % ROWS).unwrap()
}

/// The value to write: a hundred characters that are never the same.
fn body(n: u64) -> String {
    format!("{n:0>100}")
}
