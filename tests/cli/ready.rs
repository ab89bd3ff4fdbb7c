//! `fencepost ready`, the health check of the image.

use std::{fs, net::TcpListener, path::Path};

use fencepost_testing::{
    binary::fencepost,
    ports, preload,
    running::{PATIENCE, Running},
    scratch,
    waiting::eventually,
};

use crate::{Run, binary, finish};

/// Starts node 1 of a cluster of `size` nodes, with `node.toml` in `directory`.
fn start_node(directory: &Path, size: u8, settings: &str) -> Running {
    let addresses: Vec<_> = (0..size)
        .map(|_| format!("127.0.0.1:{}", ports::free()))
        .collect();
    let peers = addresses.iter().zip(1..);
    let peers: Vec<_> = peers.map(|(peer, id)| format!("{id}={peer}")).collect();
    let file = format!(
        "node_id = 1\ndata_dir = 'data'\nissuer = 'orders'\nlisten = '127.0.0.1:0'\n\
         peer_listen = '{}'\npeers = '{}'\njoin = false\n{settings}",
        addresses[0],
        peers.join(",")
    );
    fs::write(directory.join("node.toml"), file).unwrap();
    let mut serve = fencepost(&["serve", "--config", "node.toml"]);
    let mut node = Running::start(serve.current_dir(directory));
    node.wait_for("listening");
    node
}

async fn ready(directory: &Path, variables: &[(&str, &str)]) -> Run {
    let mut command = binary();
    command.arg("ready").envs(variables.iter().copied());
    finish(command.current_dir(directory)).await
}

const FILE: (&str, &str) = ("FENCEPOST_CONFIG", "node.toml");

#[tokio::test]
async fn a_node_with_tls_is_ready_whatever_its_files_contain() {
    let directory = scratch::in_memory();
    let path = directory.path();
    for arguments in [
        &["ca"][..],
        &["node", "node-1.example.org", "--out", "node"],
    ] {
        let run = finish(binary().arg("cert").args(arguments).current_dir(path)).await;
        assert_eq!(run.code, Some(0), "{}", run.stderr);
    }
    let access = "[ops]\ncertificates = ['ops.internal']\noperate = true";
    fs::write(path.join("access.toml"), access).unwrap();
    let settings = format!(
        "http_listen = 'localhost:{}'\ntls_cert = 'node.pem'\ntls_key = 'node-key.pem'\n\
         tls_ca = 'ca.pem'\naccess_file = 'access.toml'",
        ports::free()
    );
    let _node = start_node(path, 1, &settings);
    let is_ready = async || (ready(path, &[FILE]).await.code == Some(0)).then_some(());
    eventually("the node is ready", PATIENCE, is_ready).await;

    fs::write(path.join("access.toml"), "[half").unwrap();
    fs::remove_file(path.join("node-key.pem")).unwrap();
    let mut command = binary();
    command.args(["ready", "--config", "node.toml"]);
    let run = finish(command.current_dir(path)).await;
    assert_eq!((run.code, run.stdout.as_str()), (Some(0), "ready\n"));
}

#[tokio::test]
async fn a_node_that_is_not_ready_gives_its_reason() {
    let directory = scratch::in_memory();
    let (path, port) = (directory.path(), ports::free());
    let _node = start_node(path, 3, &format!("http_listen = '127.0.0.1:{port}'"));
    let everywhere = format!("0.0.0.0:{port}");
    let proxy = format!("http://127.0.0.1:{}", ports::free());
    let variables = [
        ("FENCEPOST_HTTP_LISTEN", everywhere.as_str()),
        ("FENCEPOST_TLS_CERT", ""),
        ("ALL_PROXY", proxy.as_str()),
        ("NO_PROXY", ""),
        ("no_proxy", ""),
    ];
    let run = eventually("the node names the missing ones", PATIENCE, async || {
        let run = ready(path, &variables).await;
        run.stderr.contains("node 3").then_some(run)
    })
    .await;
    assert_eq!(run.code, Some(4));
    run.assert_reports("not ready: ");
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_not_ready() {
    let directory = scratch::in_memory();
    let path = directory.path();
    let closed = format!("127.0.0.1:{}", ports::free());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = listener.local_addr().unwrap().to_string();
    fs::write(path.join("node.toml"), format!("http_listen = '{closed}'")).unwrap();
    // The variable overrides the file, unless it is empty.
    for (variable, address) in [("", &closed), (silent.as_str(), &silent)] {
        let run = ready(path, &[FILE, ("FENCEPOST_HTTP_LISTEN", variable)]).await;
        assert_eq!(run.code, Some(4));
        let message = format!("no answer from http://{address}/readyz");
        run.assert_reports(&message);
    }
}

#[tokio::test]
async fn invalid_settings_are_usage_errors() {
    let directory = scratch::in_memory();
    let path = directory.path();
    for (text, message) in [
        (None, "node.toml cannot be read"),
        (Some("[half"), "node.toml is not valid TOML"),
        (Some("http_listen = 7300"), "must be IP:PORT, not `7300`"),
    ] {
        if let Some(text) = text {
            fs::write(path.join("node.toml"), text).unwrap();
        }
        let run = ready(path, &[FILE]).await;
        assert_eq!(run.code, Some(2));
        run.assert_reports(message);
    }
}

#[tokio::test]
async fn the_wildcard_of_ipv6_also_works_on_a_kernel_without_it() {
    let directory = scratch::in_memory();
    let library = preload::build("without_ipv6", include_str!("without_ipv6.c"));
    let (http, peer) = (format!("[::]:{}", ports::free()), ports::free());
    let variables = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("FENCEPOST_HTTP_LISTEN", &http),
    ];
    let serve = format!(
        "serve --data-dir data --insecure --listen 127.0.0.1:0 --peer-listen 127.0.0.1:{peer} --peers 1=127.0.0.1:{peer}"
    );
    let mut serve = fencepost(&Vec::from_iter(serve.split(' ')));
    serve.env("FENCEPOST_JOIN", "false");
    let mut node = Running::start(serve.envs(variables).current_dir(&directory));
    node.wait_for(r#""http":"0.0.0.0:"#);
    eventually("the node is ready", PATIENCE, async || {
        (ready(directory.path(), &variables).await.code == Some(0)).then_some(())
    })
    .await;
}
