//! The programs that come with a package, built against its installed copy.

use std::process::Command;

use fencepost_testing::{
    binary::{client_program, fencepost},
    databases, ports,
    running::Running,
    scratch,
};
use tempfile::TempDir;

use super::language::{Language, take_turn};

pub(super) async fn example(language: Language) {
    let mut example = client_program(language.name, "example");
    let _turn = take_turn().await;
    let dev = DevCluster::start();
    example.env("FENCEPOST_ENDPOINTS", &dev.endpoint);
    let printed = run(example.env("DATABASE_URL", database_url().await));
    assert!(printed.contains("late write refused"), "{printed}");
}

pub(super) async fn service(language: Language) {
    probe(language, "service", &[]).await;
}

pub(super) async fn wsgi_service(language: Language) {
    probe(language, "service-wsgi", &["--issuer=prod"]).await;
}

pub(super) async fn django_service(language: Language) {
    probe(language, "service-django", &["--issuer=prod"]).await;
}

pub(super) async fn fastify_service(language: Language) {
    probe(language, "service-fastify", &["--issuer=prod"]).await;
}

async fn probe(language: Language, name: &str, options: &[&str]) {
    let mut service = client_program(language.name, name);
    let _turn = take_turn().await;
    service.env("DATABASE_URL", database_url().await);
    let mut service = Running::start(service.env("PORT", "0"));
    let line = service.wait_for("listening on 127.0.0.1:");
    let address = line.split_whitespace().last().unwrap();
    let url = format!("http://{address}/values/{{resource}}");
    let mut probe = fencepost(&["guard", "probe", &url, "--read-url", &url]);
    probe.args(options);
    // The defaults send thousands of requests.
    run(probe.args(["--rounds=10", "--others=50", "--timeout=30s"]));
}

pub(super) async fn shedlock(language: Language) {
    let mut shedlock = client_program(language.name, "shedlock");
    let _turn = take_turn().await;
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
        let port = ports::free_for_dev();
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

async fn database_url() -> String {
    databases::postgres_on_tcp().fresh("clients").await
}
