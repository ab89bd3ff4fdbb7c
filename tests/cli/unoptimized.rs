//! A program that was built without optimization warns where its speed matters, and keeps its exit codes.

use fencepost_testing::{binary, fake::unused_address, ports, running::Running, scratch};

use crate::fencepost;

/// The program has the profile of the tests, so it does not warn under `cargo test --release`.
const WARNINGS: usize = cfg!(debug_assertions) as usize;

fn warnings(text: &str) -> usize {
    let is_warning = |line: &&str| {
        line.contains("not optimized") && line.contains("`cargo install --locked --path .`")
    };
    text.lines().filter(is_warning).count()
}

#[tokio::test]
async fn checks_installations_and_benchmarks_warn_once_and_keep_their_exit_codes() {
    let endpoints = format!("--timeout 300ms --endpoints {}", unused_address());
    for (command, code, expected) in [
        (
            "serve --check --strict --data-dir data --peers 1=127.0.0.1:7200".to_owned(),
            0,
            WARNINGS,
        ),
        ("cluster install no-such-bundle.tar".to_owned(), 2, WARNINGS),
        (format!("bench {endpoints}"), 4, WARNINGS),
        (format!("status {endpoints}"), 4, 0),
    ] {
        let run = fencepost(&command.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(run.code, Some(code), "{command}: {}", run.stderr);
        assert_eq!(warnings(&run.stderr), expected, "{command}: {}", run.stderr);
        assert_eq!(warnings(&run.stdout), 0, "{command}: {}", run.stdout);
    }
}

#[test]
fn a_node_logs_the_warning() {
    let directory = scratch::in_memory();
    let [client, peer, http] = [(); 3].map(|()| unused_address());
    let mut serve = binary::fencepost(&["serve", "--free-space-floor", "0"]);
    serve
        .args(["--listen", &client, "--http-listen", &http])
        .args(["--peer-listen", &peer, "--peers", &format!("1={peer}")])
        .arg("--data-dir")
        .arg(directory.path().join("data"));
    let mut node = Running::start(&mut serve);
    // This line of the log comes after the warning.
    node.wait_for("fencepost::serve: listening");
    assert_eq!(warnings(&node.printed()), WARNINGS, "{}", node.printed());
}

#[test]
fn a_cluster_for_development_is_quiet() {
    let (directory, port) = (scratch::in_memory(), ports::free_for_dev().to_string());
    let mut dev = binary::fencepost(&["dev", "--nodes", "1", "--port", &port, "--dir"]);
    let mut dev = Running::start(dev.arg(directory.path()));
    dev.wait_for("is the leader");
    assert_eq!(warnings(&dev.printed()), 0, "{}", dev.printed());
}
