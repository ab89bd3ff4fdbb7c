//! A private PostgreSQL server.

use std::{
    fs,
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
};

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};

use super::{
    CONNECTIONS_MAX, Durability, program,
    server_process::{ServerDirectory, ServerProcess, with_arguments},
    unique,
};

/// A running PostgreSQL, with `postgres` as its superuser and no password.
#[derive(Debug)]
pub struct Postgres {
    server: ServerProcess,
    /// In the same directory as the server's own program.
    basebackup: PathBuf,
    port: Option<u16>,
}

impl Postgres {
    /// Starts a separate server. PostgreSQL refuses to run as root, and then
    /// runs under the account `postgres`.
    pub fn start(durability: Durability) -> Self {
        Self::start_with(durability, None, None)
    }

    /// Starts one whose URLs name a TCP port of this machine.
    pub fn start_on_tcp(durability: Durability) -> Self {
        Self::start_with(durability, Some(crate::ports::free()), None)
    }

    /// Starts a hot standby on a TCP port. It copies the server at `primary_port` of this machine, and then streams its log.
    pub fn start_standby(durability: Durability, primary_port: u16) -> Self {
        Self::start_with(durability, Some(crate::ports::free()), Some(primary_port))
    }

    fn start_with(durability: Durability, port: Option<u16>, primary_port: Option<u16>) -> Self {
        // The directory with the programs of another version.
        let chosen = std::env::var("FENCEPOST_POSTGRES_PROGRAMS");
        let directories = match &chosen {
            Ok(directory) => vec![directory.as_str()],
            Err(_) => vec!["/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin"],
        };
        let initdb = program("initdb", "postgresql", &directories);
        let postgres = program("postgres", "postgresql", &directories);
        let directory = ServerDirectory::new("postgres", durability);
        let data = directory.path().join("data").display().to_string();
        let basebackup = postgres.with_file_name("pg_basebackup");
        let create = match primary_port {
            None => with_arguments(
                directory.command(&initdb),
                &["--auth=trust", "--encoding=UTF8", "--locale=C"],
            ),
            Some(port) => with_arguments(
                directory.command(&basebackup),
                &[
                    "--host=127.0.0.1",
                    &format!("--port={port}"),
                    "--checkpoint=fast",
                    "--write-recovery-conf",
                ],
            ),
        };
        let common = ["--no-sync", "--username=postgres", "-D", &data];
        directory.prepare(&with_arguments(create, &common));
        let sockets = format!("unix_socket_directories={}", directory.path().display());
        let connections = format!("max_connections={CONNECTIONS_MAX}");
        let mut settings = vec![
            sockets.as_str(),
            connections.as_str(),
            "listen_addresses=",
            // In the data directory, so that it is removed with it.
            "dynamic_shared_memory_type=mmap",
        ];
        let port_setting = port.map(|port| format!("port={port}"));
        if let Some(port) = &port_setting {
            settings.extend(["listen_addresses=127.0.0.1", port]);
        }
        if durability != Durability::PowerLoss {
            settings.extend(["fsync=off", "full_page_writes=off", "autovacuum=off"]);
            // Small logs, because the files are in memory.
            settings.extend(["min_wal_size=32MB", "max_wal_size=128MB"]);
        }
        if durability == Durability::None {
            settings.push("synchronous_commit=off");
        }
        let mut command = with_arguments(directory.command(&postgres), &["-D", &data]);
        for setting in settings {
            command = with_arguments(command, &["-c", setting]);
        }
        // SIGQUIT is PostgreSQL's immediate shutdown: the postmaster ends its children before it exits.
        // SIGKILL would leave them running for a moment.
        let server = directory.serve(&command, "QUIT", ready);
        Self {
            server,
            basebackup,
            port,
        }
    }

    /// Kills the server and its children, and starts it again.
    pub fn crash(&self) {
        self.server.crash(|| ());
    }

    /// Copies the server's files while it runs, and replaces any earlier copy.
    pub fn back_up(&self) {
        let backup = self.server.directory().join("backup");
        // It does not exist the first time.
        let _ = fs::remove_dir_all(&backup);
        let directory = self.server.directory().display().to_string();
        let backup = backup.display().to_string();
        let arguments = ["-h", &directory, "-U", "postgres", "-D", &backup];
        let quick = ["--checkpoint=fast", "--no-sync", "--no-manifest"];
        self.server
            .run(&self.basebackup, &[&arguments[..], &quick].concat());
    }

    /// Replaces the server's files by the copy, which restores all databases.
    pub fn restore(&self) {
        let path = |name: &str| self.server.directory().join(name);
        self.server.crash(|| {
            fs::remove_dir_all(path("data")).expect("the files of a stopped server can be removed");
            fs::rename(path("backup"), path("data")).expect("a backup was taken");
        });
    }

    /// Creates an empty database and returns its URL, which libpq accepts, too.
    pub async fn fresh(&self, name: &str) -> String {
        let name = unique(name);
        self.execute(format!("CREATE DATABASE \"{name}\"")).await;
        self.url(&name)
    }

    /// Creates an empty schema and returns a URL whose connections use it. Much cheaper than a database, which
    /// copies 7 MB.
    pub async fn fresh_schema(&self, name: &str) -> String {
        let name = unique(name);
        self.execute(format!("CREATE SCHEMA {name}")).await;
        format!("{}&options=-csearch_path%3D{name}", self.url("postgres"))
    }

    async fn execute(&self, sql: String) {
        let mut connection = PgConnection::connect(&self.url("postgres"))
            .await
            .expect("the private PostgreSQL accepts connections");
        connection.execute(AssertSqlSafe(sql)).await.unwrap();
    }

    pub fn server(&self) -> &ServerProcess {
        &self.server
    }

    /// The URL of an existing database.
    pub fn url(&self, database: &str) -> String {
        if let Some(port) = self.port {
            return format!("postgres://postgres@127.0.0.1:{port}/{database}");
        }
        let directory = self.server.directory().display();
        format!("postgres://postgres@localhost/{database}?host={directory}")
    }
}

/// `pg_ctl` also waits for the last line of this file. After a crash, the old file may still say "ready", but
/// then no server listens.
fn ready(directory: &Path) -> bool {
    let pid = fs::read_to_string(directory.join("data/postmaster.pid"));
    let pid = pid.unwrap_or_default();
    let lines: Vec<_> = pid.lines().map(str::trim).collect();
    let [_, _, _, port, .., "ready"] = lines[..] else {
        return false;
    };
    UnixStream::connect(directory.join(format!(".s.PGSQL.{port}"))).is_ok()
}
