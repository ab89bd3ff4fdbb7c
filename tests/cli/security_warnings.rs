//! Nodes and `cluster status` warn of certificates that expire soon, and of access files that differ.

use std::fs;

use fencepost_testing::https;
use fencepost_testing::nodes::Cluster;
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};

use crate::secured_node::{expect, run, secured_node};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_warns_of_the_certificate_of_a_caller() {
    let (cluster, export) = secured_node().await;
    let dir = cluster.layout.dir();
    let warning = "the TLS certificate of a caller expires soon";
    let short = "fencepost cert client ops.test --out short --days 5";
    let call = "fencepost whoami --cert short.pem --key short-key.pem";
    expect(
        dir,
        &export,
        &[
            (short, 0, ""),
            (call, 0, "ops"),
            ("fencepost whoami", 0, "ops"),
        ],
    )
    .await;
    wait_until(warning, || cluster.read_log(1).contains(warning)).await;
    let log = cluster.read_log(1);
    let line = log.lines().find(|line| line.contains(warning)).unwrap();
    assert!(line.contains("ops"), "{line}");

    let agent = https::agent(&dir.join("ca.pem"));
    let url = format!("https://{}/metrics", cluster.layout.http_address(1));
    let mut response = agent.get(url).call().unwrap();
    let page = response.body_mut().read_to_string().unwrap();
    let series = "fencepost_caller_certificate_expires_at{caller=\"ops\"} ";
    let end = page.lines().find_map(|line| line.strip_prefix(series));
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let days = (end.unwrap().parse::<f64>().unwrap() - now) / 86_400.0;
    assert!((4.9..=5.0).contains(&days), "{days}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_warns_of_the_files_of_the_nodes_but_succeeds() {
    let mut cluster = Cluster::patient().await;
    cluster.use_tls();
    cluster.start_and_wait().await;
    let dir = &cluster.layout.dir().to_owned();
    let status = async |cluster: &Cluster| {
        let output = cluster
            .run_command(&["cluster", "status", "--strict"])
            .await;
        let warnings = String::from_utf8(output.stderr).unwrap();
        // A busy machine adds its own warnings.
        let lines = warnings.split_inclusive('\n');
        let warnings: String = lines.filter(|it| !it.contains("CPU time")).collect();
        output.status.success().then_some(warnings)
    };
    let warnings = eventually("all are ready", TIMEOUT, async || status(&cluster).await);
    assert_eq!(warnings.await, "");

    let address = cluster.layout.client_address(3);
    let (host, port) = (address.ip(), address.port());
    let prepare = format!(
        "fencepost cert node {host} --out short --days 5
        cp access.toml other.toml; echo '# other' >>other.toml
        mkdir copy; cp ca.pem ops.pem ops-key.pem access.toml copy
        echo '3 = \"{host}\"' >copy/nodes.toml; echo 'listen = \"0.0.0.0:{port}\"' >copy/settings.toml"
    );
    expect(dir, "", &[(&prepare, 0, "")]).await;
    cluster.kill(3);
    let mut arguments = cluster.initial_member_args(3);
    for (flag, file) in [
        ("tls-cert", "short.pem"),
        ("tls-key", "short-key.pem"),
        ("access-file", "other.toml"),
    ] {
        let at = arguments.iter().position(|it| *it == format!("--{flag}"));
        arguments[at.unwrap() + 1] = dir.join(file).display().to_string();
    }
    cluster.start_with(3, &arguments);
    let warnings = eventually("all are ready", TIMEOUT, async || status(&cluster).await).await;
    assert_eq!(warnings.lines().count(), 2, "{warnings}");
    for part in [
        "the certificate of node 3, or its CA, expires at 20",
        "different access files",
    ] {
        assert!(warnings.contains(part), "{warnings}");
    }

    let from_copy = "fencepost cluster status --dir copy";
    run(dir, from_copy)
        .await
        .assert_reports("differs from the access file of node 3:");
    fs::copy(dir.join("other.toml"), dir.join("copy/access.toml")).unwrap();
    run(dir, from_copy)
        .await
        .assert_reports("of node 1, node 2:");
}
