//! Private servers for tests and benchmarks: PostgreSQL, MariaDB and Redis, and the lock services etcd and ZooKeeper.
//!
//! `databases::postgres()`, `mariadb()` and `redis()` start one server per test process on first use, in a
//! temporary directory and on a Unix socket, so that concurrent runs cannot conflict on a port.
//! `fresh("name").await` creates an empty database there and returns its URL. When the process ends for any
//! reason, the server stops and its directory is removed ([`server_process`] explains how).
//!
//! If a server is not installed, these functions print `skipped: ...` and return `None`, and the test
//! returns. If `CI` is set, they panic instead, because a skipped test is a failure there.
//!
//! These servers do not sync to disk ([`Durability::None`]), because no test here cuts the power. A test that
//! needs another [`Durability`], or that crashes or restores a server, starts its own by `Postgres::start` or
//! `Mariadb::start`.

pub mod lock_services;
mod mariadb;
mod postgres;
mod redis;
mod server_process;

use std::{
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

pub use self::{mariadb::Mariadb, postgres::Postgres, redis::Redis};

/// What an acknowledged commit survives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Nothing: for tests that do not restart the server.
    None,
    /// A crash of the server: the operating system has the commit.
    ServerCrash,
    /// A power failure: the commit is on disk, as in production.
    PowerLoss,
}

/// The most connections of a server: all tests of a binary may run at the same time.
const CONNECTIONS_MAX: u32 = 400;

/// The test process's PostgreSQL; prints a message and returns `None` if it is not installed.
pub fn postgres() -> Option<&'static Postgres> {
    static SERVER: OnceLock<Option<Postgres>> = OnceLock::new();
    let server = SERVER.get_or_init(|| Postgres::start(Durability::None));
    or_skip("PostgreSQL", server.as_ref())
}

/// The test process's MariaDB; prints a message and returns `None` if it is not installed.
pub fn mariadb() -> Option<&'static Mariadb> {
    static SERVER: OnceLock<Option<Mariadb>> = OnceLock::new();
    let server = SERVER.get_or_init(|| Mariadb::start(Durability::None));
    or_skip("MariaDB", server.as_ref())
}

/// The test process's MariaDB that reports an old release; `None` likewise.
pub fn old_mariadb() -> Option<&'static Mariadb> {
    static SERVER: OnceLock<Option<Mariadb>> = OnceLock::new();
    let server = SERVER.get_or_init(|| Mariadb::start_as_old(Durability::None));
    or_skip("MariaDB", server.as_ref())
}

/// The test process's Redis; prints a message and returns `None` if it is not installed.
pub fn redis() -> Option<&'static Redis> {
    static SERVER: OnceLock<Option<Redis>> = OnceLock::new();
    let server = SERVER.get_or_init(|| Redis::start(Durability::None));
    or_skip("Redis", server.as_ref())
}

/// Reports that a test is skipped, or fails if no test may be skipped.
pub fn or_skip<S>(what: &str, server: Option<S>) -> Option<S> {
    if server.is_none() {
        let skipped = format!("skipped: {what} is not installed on this machine");
        assert!(std::env::var_os("CI").is_none(), "{skipped}");
        println!("{skipped}");
    }
    server
}

/// A name that is unique in this process.
fn unique(name: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{name}_{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Finds a program in the directories, which may contain one `*`, or on the search path. Prefers the newest
/// version.
fn program(name: &str, directories: &[&str]) -> Option<PathBuf> {
    let mut found = Vec::new();
    for directory in directories {
        match directory.split_once('*') {
            None => found.push(Path::new(directory).join(name)),
            Some((above, below)) => {
                let inside = std::fs::read_dir(above).into_iter().flatten().flatten();
                let mut inside: Vec<_> = inside.map(|entry| entry.path()).collect();
                // By version: "9" < "15".
                inside.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
                let below = below.trim_start_matches('/');
                found.extend(inside.iter().rev().map(|path| path.join(below).join(name)));
            }
        }
    }
    let search = std::env::var_os("PATH").unwrap_or_default();
    found.extend(std::env::split_paths(&search).map(|path| path.join(name)));
    found.into_iter().find(|path| path.is_file())
}
