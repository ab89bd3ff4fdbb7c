//! Nodes and holders warn if their clock is slewed. The clock of the machine does not change.

use fencepost_testing::{binary::fencepost, ports, preload, running::Running, scratch};

#[test]
fn a_node_and_a_holder_warn_about_a_slewed_clock() {
    let directory = scratch::in_memory();
    let library = preload::build("slewed_clock", include_str!("slewed_clock.c"));
    let [client, peer, http] = [(); 3].map(|()| format!("127.0.0.1:{}", ports::free()));
    let mut serve = fencepost(&["serve", "--node-id", "1", "--free-space-floor", "0"]);
    serve
        .env("FENCEPOST_JOIN", "false")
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
