//! Controls a *stack*: a small application that writes through one ORM or driver, and fences its transactions.
//!
//! `.ci/clients/LANGUAGE` builds each as `target/clients/LANGUAGE/stack-NAME`. It opens the database in `DATABASE_URL`:
//! `postgres://postgres@127.0.0.1:PORT/NAME`, `mysql://root@127.0.0.1:PORT/NAME`, or `sqlite://` and an absolute path.
//! The database keeps its default isolation level, and SQLite is in WAL mode and needs a busy timeout of 60 s. These
//! tables exist, and so does account 1:
//!
//! ```sql
//! CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
//! CREATE TABLE entries (id BIGINT PRIMARY KEY);
//! ```
//!
//! The program prints `ready`, reads commands until its input ends, and prints one line for each. Lines are UTF-8, and
//! their fields are separated by tabs. `FENCES` stands for the fields issuer, resource and token, once or several times.
//! Pass them to the guard in this order. An empty issuer is none.
//!
//! | command | what the application does |
//! |---|---|
//! | `begin` | opens a block with the stack's own transaction, without the guard |
//! | `savepoint` | opens a block with the stack's own nested transaction |
//! | `fenced FENCES` | opens the guard's block, which joins the enclosing transaction if there is one |
//! | `end` | leaves the innermost block normally |
//! | `fail` | leaves the innermost block with an error, and responds with `ok` if that error came out of it |
//! | `raise FENCES` | only raises the marks. Outside a block, it gives the guard its pool, session or connection. |
//! | `read` | loads account 1 in the usual way, through the session's cache, and responds with `ok BALANCE` |
//! | `write BALANCE ID` | changes and saves the account that it has read last, without a flush, and inserts an entry |
//! | `repeat COUNT [FENCES]` | runs transactions that read the account and add 1: `begin`, or `fenced` with tokens that rise by 1 |
//! | `hold SIDE NAME TTL_MS WAIT_MS` | outside a block, holds the `shared` or `exclusive` side of a lock at `FENCEPOST_ENDPOINTS`, and responds with `ok TOKEN` |
//! | `release` | ends that hold, and responds with `ok`, also if the lock was lost |
//! | `execute SQL` | inside a block, runs a statement. Only the stacks `sql`, `jdbc`, `django` and `knex` need this command and the next. |
//! | `query SQL` | inside a block, responds with `ok` and a field for the first column of each row, an integer |
//!
//! During a hold, `FENCES` can also be the one field `held`. The guard then gets the value that the library returned.
//! The program ignores a loss of the lock and runs further commands, so that only the database can stop it.
//!
//! A command that opens a block responds from inside it, and runs the following commands there. The response is `ok`, or
//! `error KIND MESSAGE`. So the application swallows each error, and stays in the enclosing block. `read` and `write`
//! come only inside a block, and a `write` only after a `read`, which can have been in an earlier transaction.
//!
//! | `KIND` | meaning |
//! |---|---|
//! | `stale` | `MESSAGE` is that of the error, with both tokens |
//! | `foreign`, `snapshot`, `missing`, `usage`, `invalid` | a foreign token, an old snapshot, a missing table, wrong use, an invalid argument |
//! | `lost` | the library reports that the hold has lost its lock |
//! | `unsupported` | for `savepoint`: the stack has no nested transactions |
//! | `other` | any other error of the hold, the stack or the database |
//!
//! Further fields after `ready` admit a limit of the stack, which its README must state:
//!
//! | field | limit |
//! |---|---|
//! | `commit-after-refusal` | Not in PostgreSQL: a refusal undoes earlier writes, but the guard cannot fail the commit. |
//! | `hidden-savepoints` | The guard cannot see that a transaction is nested. |
//!
//! A program without a pool replaces a lost connection before its next transaction.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Command, Stdio},
    thread,
};

use fencepost_core::sequencer::Sequencer;
use tokio::{sync::mpsc, time::timeout};

use crate::{binary::client_program, process::Process, running::PATIENCE};

/// An ORM or a driver of one language.
#[derive(Debug, Clone, Copy)]
pub struct Stack {
    pub language: &'static str,
    pub name: &'static str,
}

impl Stack {
    /// The command that starts its application.
    pub fn program(self) -> Command {
        let mut command = client_program(self.language, &format!("stack-{}", self.name));
        command.env("REPLICA_URL", "");
        command
    }
}

macro_rules! stacks {
    ($($constant:ident = $language:literal $name:literal,)+) => {
        impl Stack {
            $(pub const $constant: Self = Self { language: $language, name: $name };)+
            pub const ALL: &[Self] = &[$(Self::$constant),+];
        }
    };
}

stacks! {
    SQL = "go" "sql",
    PGX = "go" "pgx",
    GORM = "go" "gorm",
    JDBC = "java" "jdbc",
    JPA = "java" "jpa",
    SPRING = "java" "spring",
    DJANGO = "python" "django",
    SQLALCHEMY_SESSION = "python" "sqlalchemy-session",
    SQLALCHEMY_CORE = "python" "sqlalchemy-core",
    SQLALCHEMY_ASYNC_SESSION = "python" "sqlalchemy-async-session",
    SQLALCHEMY_ASYNC_CORE = "python" "sqlalchemy-async-core",
    DBAPI = "python" "dbapi",
    ASYNCPG = "python" "asyncpg",
    PRISMA = "typescript" "prisma",
    DRIZZLE = "typescript" "drizzle",
    KNEX = "typescript" "knex",
    PG = "typescript" "pg",
    MYSQL2 = "typescript" "mysql2",
}

/// The tables that an application expects, without the table of marks.
pub const SCHEMA: &str = "
    CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
    CREATE TABLE entries (id BIGINT PRIMARY KEY);
    INSERT INTO accounts VALUES (1, 0);
";

/// The response `error`.
#[derive(Debug)]
pub struct Failure {
    pub kind: String,
    pub message: String,
}

/// The running program of a stack. Its standard error is that of the test.
pub struct Application {
    process: Process,
    lines: mpsc::UnboundedReceiver<String>,
    limits: Vec<String>,
    /// The commands and responses so far, which are printed if the test fails.
    dialogue: Vec<String>,
}

impl Application {
    pub async fn start(stack: Stack, url: &str) -> Self {
        Self::start_with_replica(stack, url, None).await
    }

    /// Also sets `REPLICA_URL`. Django then routes its reads there, and the other stacks ignore it.
    pub async fn start_with_replica(stack: Stack, url: &str, replica_url: Option<&str>) -> Self {
        let mut command = stack.program();
        command.env("REPLICA_URL", replica_url.unwrap_or_default());
        Self::spawn(command, url).await
    }

    /// Starts a program that can hold locks at these endpoints.
    pub async fn start_with_cluster(mut program: Command, url: &str, endpoints: &str) -> Self {
        program.env("FENCEPOST_ENDPOINTS", endpoints);
        Self::spawn(program, url).await
    }

    async fn spawn(mut command: Command, url: &str) -> Self {
        command.env("DATABASE_URL", url);
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let output = BufReader::new(process.child.stdout.take().unwrap());
        let (sender, lines) = mpsc::unbounded_channel();
        thread::spawn(move || {
            let lines = output.lines().map_while(Result::ok);
            // Rust's program is a test binary, whose harness prints first.
            let mut lines = lines.skip_while(|line| line.is_empty() || line == "running 1 test");
            lines.try_for_each(|line| sender.send(line))
        });
        let mut application = Self {
            process,
            lines,
            limits: Vec::new(),
            dialogue: vec![format!("{:?} on {url}", command.get_program())],
        };
        let greeting = application.line().await;
        let mut fields = greeting.split('\t');
        assert_eq!(fields.next(), Some("ready"));
        application.limits = fields.map(str::to_owned).collect();
        application
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Whether the program has admitted this limit.
    pub fn has_limit(&self, limit: &str) -> bool {
        self.limits.iter().any(|admitted| admitted == limit)
    }

    /// Sends a command, without waiting for its [`response`](Self::response).
    pub fn send(&mut self, command: &str) {
        self.dialogue.push(format!("> {command:.400}"));
        let input = self.process.child.stdin.as_mut().unwrap();
        input.write_all(format!("{command}\n").as_bytes()).unwrap();
    }

    /// Returns the fields after `ok`, with the tabs between them. It can be cancelled.
    pub async fn response(&mut self) -> Result<String, Failure> {
        let line = self.line().await;
        let mut fields = line.splitn(3, '\t');
        let mut field = || fields.next().unwrap_or_default().to_owned();
        match &*field() {
            "ok" => Ok(line.strip_prefix("ok\t").unwrap_or_default().to_owned()),
            "error" => Err(Failure {
                kind: field(),
                message: field(),
            }),
            _ => panic!("{line:?} is not a response"),
        }
    }

    pub async fn run(&mut self, command: &str) -> Result<String, Failure> {
        self.send(command);
        self.response().await
    }

    /// Runs commands that must succeed.
    pub async fn all(&mut self, commands: &[&str]) {
        for command in commands {
            self.run(command).await.expect(command);
        }
    }

    /// Runs a command that must fail with this kind, and returns the message.
    pub async fn refuses(&mut self, command: &str, kind: &str) -> String {
        let failure = self.run(command).await.expect_err(command);
        assert_eq!(failure.kind, kind, "{command}: {}", failure.message);
        failure.message
    }

    pub async fn read(&mut self) -> i64 {
        self.run("read").await.unwrap().parse().unwrap()
    }

    async fn line(&mut self) -> String {
        let line = timeout(PATIENCE, self.lines.recv()).await;
        let line = line.expect("the application responds");
        let line = line.expect("the application keeps running");
        self.dialogue.push(format!("< {line}"));
        line
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        if thread::panicking() {
            let (name, lines) = self.dialogue.split_first().unwrap();
            let last = &lines[lines.len().saturating_sub(24)..];
            println!("--- {name}:\n{}", last.join("\n"));
        }
    }
}

/// Appends `FENCES` to a command.
pub fn with_fences(command: &str, fences: &[&Sequencer]) -> String {
    fences.iter().fold(command.to_owned(), |line, fence| {
        let (issuer, resource) = (fence.issuer.as_str(), fence.resource.as_str());
        format!("{line}\t{issuer}\t{resource}\t{}", fence.token)
    })
}
