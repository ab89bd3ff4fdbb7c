//! The programs that come with a package, built against its installed copy.

use std::{net::TcpListener as StdListener, process::Command};

use fencepost_testing::{binary::fencepost, databases, ports, running::Running, scratch};
use tempfile::TempDir;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, UnixStream},
    sync::Mutex,
};

use super::{driver::program, language::Language};

/// These programs keep a core busy for seconds, so they take turns.
static TURN: Mutex<()> = Mutex::const_new(());

pub(super) async fn example(language: Language) {
    let mut example = program(language.name, "example");
    let _turn = TURN.lock().await;
    let dev = DevCluster::start();
    example.env("FENCEPOST_ENDPOINTS", &dev.endpoint);
    let printed = run(example.env("DATABASE_URL", database_url().await));
    assert!(printed.contains("late write refused"), "{printed}");
}

pub(super) async fn service(language: Language) {
    let mut service = program(language.name, "service");
    let _turn = TURN.lock().await;
    service.env("DATABASE_URL", database_url().await);
    let mut service = Running::start(service.env("PORT", "0"));
    let line = service.wait_for("listening on 127.0.0.1:");
    let address = line.split_whitespace().last().unwrap();
    let url = format!("http://{address}/values/{{resource}}");
    let mut probe = fencepost(&["guard", "probe", &url, "--read-url", &url]);
    // The defaults send thousands of requests.
    run(probe.args(["--rounds=10", "--others=50", "--timeout=30s"]));
}

pub(super) async fn shedlock(language: Language) {
    let mut shedlock = program(language.name, "shedlock");
    let _turn = TURN.lock().await;
    let dev = DevCluster::start();
    run(shedlock.env("FENCEPOST_ENDPOINTS", &dev.endpoint));
}

/// Requires that a command succeeds, and returns its output.
fn run(command: &mut Command) -> String {
    let mut running = Running::start(command);
    let status = running.end();
    assert!(status.success(), "{command:?}: {status}");
    running.printed()
}

struct DevCluster {
    endpoint: String,
    _process: Running,
    _dir: TempDir,
}

impl DevCluster {
    fn start() -> Self {
        // The peer port and the HTTP port follow from the client port.
        let is_free = |port| StdListener::bind(("127.0.0.1", port)).is_ok();
        let mut candidates = std::iter::repeat_with(ports::free);
        let port = candidates
            .find(|port| is_free(port + 100) && is_free(port + 200))
            .unwrap();
        let dir = scratch::in_memory();
        let mut command = fencepost(&["dev", "--nodes=1", &format!("--port={port}")]);
        let mut process = Running::start(command.current_dir(&dir));
        process.wait_for("All nodes are ready");
        Self {
            endpoint: format!("127.0.0.1:{port}"),
            _process: process,
            _dir: dir,
        }
    }
}

/// Creates a database. The private server has only a Unix socket, which JDBC cannot use, so a TCP port forwards to it
/// until the test ends.
async fn database_url() -> String {
    let postgres = databases::postgres();
    let options: sqlx::postgres::PgConnectOptions =
        postgres.fresh("clients").await.parse().unwrap();
    let socket = postgres.server().directory().join(".s.PGSQL.5432");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            client.set_nodelay(true).unwrap();
            let mut server = UnixStream::connect(&socket).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    format!(
        "postgres://postgres@{address}/{}",
        options.get_database().unwrap()
    )
}
