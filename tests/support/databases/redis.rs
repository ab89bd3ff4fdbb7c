//! A private Redis server.

use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

use super::{
    Durability, program,
    server_process::{ServerDirectory, ServerProcess, with_arguments},
};

/// The number of databases: one for each test that needs one.
const DATABASES: u32 = 1_000;

/// A running Redis.
#[derive(Debug)]
pub struct Redis {
    server: ServerProcess,
    next: AtomicU32,
}

impl Redis {
    /// Starts a separate server.
    pub fn start(durability: Durability) -> Self {
        Self::start_with(durability, &[])
    }

    /// Starts a separate server with more arguments of `redis-server`.
    pub fn start_with(durability: Durability, more: &[&str]) -> Self {
        let redis = program(
            "redis-server",
            "redis-server",
            &["/usr/bin", "/usr/local/bin"],
        );
        let directory = ServerDirectory::new("redis", durability);
        let path = |name: &str| directory.path().join(name).display().to_string();
        let (socket, data) = (path("socket"), path("data"));
        let databases = DATABASES.to_string();
        let (append, fsync) = match durability {
            Durability::None => ("no", "no"),
            // Redis writes to its log before it replies, but does not sync the log.
            Durability::ServerCrash => ("yes", "no"),
            Durability::PowerLoss => ("yes", "always"),
        };
        let command = with_arguments(
            directory.command(&redis),
            &[
                "--bind",
                "127.0.0.1",
                "--port",
                "0",
                "--unixsocket",
                &socket,
                "--dir",
                &data,
                "--databases",
                &databases,
                "--save",
                "",
                "--appendonly",
                append,
                "--appendfsync",
                fsync,
            ],
        );
        let server = directory.serve(&with_arguments(command, more), "KILL", ready);
        let next = AtomicU32::new(0);
        Self { server, next }
    }

    /// Returns the URL of an empty database. The name is unused, because Redis numbers its databases.
    #[allow(
        clippy::unused_async,
        reason = "the same signature as for the other servers"
    )]
    pub async fn fresh(&self, _name: &str) -> String {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        assert!(number < DATABASES, "more tests than Redis databases");
        format!("{}?db={number}", self.url())
    }

    /// The URL of the first database, for a test that has the server to itself.
    pub fn url(&self) -> String {
        format!("redis+unix://{}", self.socket().display())
    }

    pub fn socket(&self) -> PathBuf {
        self.server.directory().join("socket")
    }

    /// Kills the server, which loses what was only in its memory, and starts it again.
    pub fn crash(&self) {
        self.server.crash(|| ());
    }

    pub fn server(&self) -> &ServerProcess {
        &self.server
    }
}

/// Whether the server answers a ping. While it loads its data, it returns an error instead.
fn ready(directory: &Path) -> bool {
    let mut answer = [0; 5];
    UnixStream::connect(directory.join("socket")).is_ok_and(|mut stream| {
        stream.write_all(b"PING\r\n").is_ok()
            && stream.read_exact(&mut answer).is_ok()
            && &answer == b"+PONG"
    })
}
