//! Nodes and holders warn if their clock is slewed. The clock of the machine does not change.

use std::process::Command;

use fencepost_testing::{binary::fencepost, ports, running::Running};

#[test]
fn a_node_and_a_holder_warn_about_a_slewed_clock() {
    let directory = tempfile::tempdir().unwrap();
    let library = directory.path().join("slewed_clock.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/slewed_clock.c");
    let mut compiler = Command::new("cc");
    compiler
        .args(["-shared", "-fPIC", source, "-o"])
        .arg(&library);
    assert!(compiler.status().unwrap().success());

    let [client, peer, http] = [(); 3].map(|()| format!("127.0.0.1:{}", ports::free()));
    let mut serve = fencepost(&["serve", "--node-id", "1", "--free-space-floor", "0"]);
    serve
        .args(["--listen", &client, "--http-listen", &http])
        .args(["--peer-listen", &peer, "--peers", &format!("1={peer}")])
        .arg("--data-dir")
        .arg(directory.path().join("data"));
    let mut node = Running::start(serve.env("LD_PRELOAD", &library));
    node.wait_for("listening");
    let mut hold = fencepost(&["hold", "jobs", "--endpoints", &client, "--", "sleep", "60"]);
    let mut holder = Running::start(hold.env("LD_PRELOAD", &library));
    for process in [&mut node, &mut holder] {
        let warning = process.wait_for("maxslewrate");
        assert!(warning.contains("% faster"), "{warning}");
    }
}
