//! Fenced values in Redis, written by one atomic script.
//!
//! The script (`fenced.lua`) compares the token with the mark, then raises the mark and writes the value, or
//! does nothing. Each resource has two keys: `PREFIX` + name for the value, and `{PREFIX` + name +
//! `}:fencing` for the mark, which a cluster keeps in one slot. The name is percent-encoded. The mark is a
//! hash of issuer and token. A value keeps its time to live.
//!
//! ```no_run
//! use fencepost_guards::{Rules, fenced::FencedResource, redis::RedisStore};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let client = redis::Client::open("redis://127.0.0.1/")?;
//! let connection = client.get_multiplexed_async_connection().await?;
//! let store = RedisStore::open(connection, "jobs:").await?;
//! let jobs = FencedResource::new(store, Rules::issued_by("prod".parse()?));
//!
//! let nightly = "nightly".parse()?;
//! let sequencer = "prod:nightly:131".parse()?;
//! jobs.apply(&nightly, b"begun", &sequencer).await?;
//! # Ok(()) }
//! ```
//!
//! **Redis can lose acknowledged writes.** It acknowledges a write before a replica has it and, by default,
//! before it is on disk. After a failover or a crash, a mark may be lower again, and a token that was refused
//! is admitted. `docs/guards/redis.md` describes what can be lost and when, what `WAIT` and AOF change about
//! it, and what a guard in Redis is still good for.
//!
//! Any connection of the crate `redis` works (a multiplexed one, a `ConnectionManager`, a cluster's). Redis
//! may still run a command after its client gave up. That is safe, because the script checks the token when
//! it runs.

mod error;
mod keys;
mod reply;
mod store;

pub use error::RedisError;
pub use store::{RedisStore, VALUE_BYTES_MAX};
