//! A private MariaDB server, which also tests MySQL's dialect. It is MySQL if `FENCEPOST_MYSQL_PROGRAMS` names the
//! directory of its programs.

use std::{os::unix::net::UnixStream, path::PathBuf};

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection};

use super::{
    CONNECTIONS_MAX, Durability, program,
    server_process::{ServerDirectory, ServerProcess, with_arguments},
    unique,
};

const MYSQL_PROGRAMS: &str = "FENCEPOST_MYSQL_PROGRAMS";

/// A running MariaDB, with `root` as its superuser and no password.
#[derive(Debug)]
pub struct Mariadb {
    server: ServerProcess,
    port: Option<u16>,
}

impl Mariadb {
    /// Whether these servers are MySQL itself.
    pub fn is_mysql() -> bool {
        std::env::var_os(MYSQL_PROGRAMS).is_some()
    }

    /// Turns a script for the command line client into one for a driver.
    pub fn without_delimiters(script: &str) -> String {
        script
            .replace("DELIMITER //\n", "")
            .replace("//\nDELIMITER ", "")
    }

    /// The command line client.
    pub fn client() -> PathBuf {
        either_program("mariadb", "mysql")
    }

    /// Starts a separate server. As root, it runs under the account `mysql`.
    pub fn start(durability: Durability) -> Self {
        Self::start_with(durability, &[])
    }

    /// Starts one that reports an old release, so that no feature of a later one is used.
    pub fn start_as_old(durability: Durability) -> Self {
        match Self::is_mysql() {
            true => Self::start(durability),
            false => Self::start_with(durability, &["--version=10.6.12-MariaDB"]),
        }
    }

    /// Starts one whose URLs name a TCP port of this machine.
    pub fn start_on_tcp(durability: Durability) -> Self {
        Self::start_on_tcp_with(durability, &[])
    }

    /// Starts one on a TCP port, with further options.
    pub fn start_on_tcp_with(durability: Durability, more: &[&str]) -> Self {
        let port = crate::ports::free();
        let option = format!("--port={port}");
        let options = ["--skip-networking=0", "--bind-address=127.0.0.1", &option];
        Self {
            port: Some(port),
            ..Self::start_with(durability, &[&options[..], more].concat())
        }
    }

    /// Starts one with further options.
    pub fn start_with(durability: Durability, more: &[&str]) -> Self {
        let mariadbd = either_program("mariadbd", "mysqld");
        let install = either_program("mariadb-install-db", "mysqld");
        let directory = ServerDirectory::new("mysql", durability);
        let data = format!("--datadir={}", directory.path().join("data").display());
        // A starting server clears its tmpdir of apparent leftovers, so it must not be shared.
        let tmpdir = format!("--tmpdir={}", directory.path().display());
        // The server allocates the whole log. Benchmarks keep the default size.
        let log_size = match durability {
            Durability::PowerLoss => "--innodb-log-file-size=96M",
            _ => "--innodb-log-file-size=16M",
        };
        let (new_root, own): (&[_], _) = match Self::is_mysql() {
            true => (
                &["--initialize-insecure"],
                ["--mysqlx=OFF", "--skip-name-resolve=OFF"],
            ),
            false => (
                &["--auth-root-authentication-method=normal", "--skip-test-db"],
                ["--performance-schema=OFF", "--skip-name-resolve"],
            ),
        };
        let options = [&["--no-defaults", &data, &tmpdir, log_size], new_root].concat();
        directory.prepare(&with_arguments(directory.command(&install), &options));
        let path = |name: &str| directory.path().join(name).display().to_string();
        let mut options = vec![
            "--no-defaults".to_owned(),
            data,
            format!("--socket={}", path("socket")),
            format!("--pid-file={}", path("pid")),
            tmpdir,
            log_size.to_owned(),
            format!("--max-connections={CONNECTIONS_MAX}"),
            "--skip-networking".to_owned(),
            "--innodb-buffer-pool-size=64M".to_owned(),
        ];
        options.extend(own.iter().chain(more).map(|&option| option.to_owned()));
        let flushed = match durability {
            Durability::None => 0,
            Durability::ServerCrash => 2,
            Durability::PowerLoss => 1,
        };
        options.push(format!("--innodb-flush-log-at-trx-commit={flushed}"));
        if durability != Durability::PowerLoss {
            options.push("--innodb-flush-method=nosync".to_owned());
        }
        let command = with_arguments(directory.command(&mariadbd), &options);
        let server = directory.serve(&command, "KILL", |directory| {
            UnixStream::connect(directory.join("socket")).is_ok()
        });
        Self { server, port: None }
    }

    /// Kills the server, which loses what was only in its memory, and starts it again.
    pub fn crash(&self) {
        self.server.crash(|| ());
    }

    /// Dumps the database of this URL as statements, consistently, and replaces any earlier dump.
    pub fn back_up(&self, url: &str) {
        let arguments = [
            "--no-defaults",
            &self.socket(),
            "--user=root",
            "--single-transaction",
            "--add-drop-database",
            "--result-file=backup.sql",
            "--databases",
            database(url),
        ];
        self.server
            .run(&either_program("mariadb-dump", "mysqldump"), &arguments);
    }

    /// Drops the dumped database and restores it.
    pub fn restore(&self) {
        let source = ["--execute", "source backup.sql"];
        let arguments = ["--no-defaults", &self.socket(), "--user=root"];
        self.server
            .run(&Self::client(), &[&arguments[..], &source].concat());
    }

    fn socket(&self) -> String {
        format!(
            "--socket={}",
            self.server.directory().join("socket").display()
        )
    }

    /// Creates an empty database and returns its URL.
    pub async fn fresh(&self, name: &str) -> String {
        let name = unique(name);
        let mut connection = MySqlConnection::connect(&self.url("mysql"))
            .await
            .expect("the private MariaDB accepts connections");
        connection
            .execute(AssertSqlSafe(format!(
                "CREATE DATABASE `{name}` CHARACTER SET utf8mb4"
            )))
            .await
            .expect("a database can be created");
        self.url(&name)
    }

    pub fn server(&self) -> &ServerProcess {
        &self.server
    }

    /// The URL of an existing database.
    pub fn url(&self, database: &str) -> String {
        if let Some(port) = self.port {
            return format!("mysql://root@127.0.0.1:{port}/{database}");
        }
        let socket = self.server.directory().join("socket");
        format!(
            "mysql://root@localhost/{database}?socket={}",
            socket.display()
        )
    }
}

fn either_program(of_mariadb: &str, of_mysql: &str) -> PathBuf {
    match std::env::var_os(MYSQL_PROGRAMS) {
        Some(directory) => PathBuf::from(directory).join(of_mysql),
        None => program(
            of_mariadb,
            "mariadb-server",
            &["/usr/sbin", "/usr/libexec", "/usr/local/sbin"],
        ),
    }
}

/// The name of the database in a URL.
fn database(url: &str) -> &str {
    let path = url.split('?').next().unwrap_or(url);
    path.rsplit('/').next().unwrap_or(path)
}
