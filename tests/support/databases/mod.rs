//! Private servers for tests and benchmarks: PostgreSQL, MariaDB and Redis, and the lock services etcd and ZooKeeper.
//!
//! `databases::postgres()`, `mariadb()` and `redis()` start one server per test process on first use, in a
//! temporary directory and on a Unix socket, so that concurrent runs cannot conflict on a port.
//! `fresh("name").await` creates an empty database there and returns its URL. When the process ends for any
//! reason, the server stops and its directory is removed ([`server_process`] explains how).
//!
//! If a server is not installed, these functions panic with the name of its package.
//!
//! These servers do not sync to disk ([`Durability::None`]), because no test here cuts the power. A test that
//! needs another [`Durability`], or that crashes or restores a server, starts its own by `Postgres::start`,
//! `Mariadb::start` or `Redis::start`.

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
    /// A power failure: the commit is on disk, as in production. All other servers keep their files in memory.
    PowerLoss,
}

/// The most connections of a server: all tests of a binary may run at the same time.
const CONNECTIONS_MAX: u32 = 400;

/// The test process's PostgreSQL.
pub fn postgres() -> &'static Postgres {
    static SERVER: OnceLock<Postgres> = OnceLock::new();
    SERVER.get_or_init(|| Postgres::start(Durability::None))
}

/// The test process's MariaDB.
pub fn mariadb() -> &'static Mariadb {
    static SERVER: OnceLock<Mariadb> = OnceLock::new();
    SERVER.get_or_init(|| Mariadb::start(Durability::None))
}

/// The test process's PostgreSQL for drivers that cannot use a Unix socket.
pub fn postgres_on_tcp() -> &'static Postgres {
    static SERVER: OnceLock<Postgres> = OnceLock::new();
    SERVER.get_or_init(|| Postgres::start_on_tcp(Durability::None))
}

/// The test process's MariaDB for drivers that cannot use a Unix socket.
pub fn mariadb_on_tcp() -> &'static Mariadb {
    static SERVER: OnceLock<Mariadb> = OnceLock::new();
    SERVER.get_or_init(|| Mariadb::start_on_tcp(Durability::None))
}

/// The test process's MariaDB that reports an old release.
pub fn old_mariadb() -> &'static Mariadb {
    static SERVER: OnceLock<Mariadb> = OnceLock::new();
    SERVER.get_or_init(|| Mariadb::start_as_old(Durability::None))
}

/// The test process's Redis.
pub fn redis() -> &'static Redis {
    static SERVER: OnceLock<Redis> = OnceLock::new();
    SERVER.get_or_init(|| Redis::start(Durability::None))
}

/// A name that is unique in this process.
fn unique(name: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{name}_{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Finds a program in the directories, which may contain one `*`, or on the search path. Prefers the newest
/// version. Panics with the name of the Debian package if the program is missing.
fn program(name: &str, package: &str, directories: &[&str]) -> PathBuf {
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
    found
        .into_iter()
        .find(|path| path.is_file())
        .unwrap_or_else(|| panic!("{name} is missing; install it (Debian: {package})"))
}
