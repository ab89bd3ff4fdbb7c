//! A private Redis server.

use std::{
    os::unix::net::UnixStream,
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
    /// Starts a separate server; `None` if it is not installed.
    pub fn start(durability: Durability) -> Option<Self> {
        let redis = program("redis-server", &["/usr/bin", "/usr/local/bin"])?;
        let directory = ServerDirectory::new("redis", "redis");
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
        let server = directory.serve(&command, "KILL", |directory| {
            UnixStream::connect(directory.join("socket")).is_ok()
        });
        let next = AtomicU32::new(0);
        Some(Self { server, next })
    }

    /// Returns the URL of an empty database. The name is unused, because Redis numbers its databases.
    #[allow(
        clippy::unused_async,
        reason = "the same signature as for the other servers"
    )]
    pub async fn fresh(&self, _name: &str) -> String {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        assert!(number < DATABASES, "more tests than Redis databases");
        let socket = self.server.directory().join("socket");
        format!("redis+unix://{}?db={number}", socket.display())
    }

    pub fn server(&self) -> &ServerProcess {
        &self.server
    }
}
