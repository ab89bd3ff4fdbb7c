//! The commands of "TLS by hand" in docs/reference/certificates.md, with a cluster of real processes.

use std::{fs, path::Path, process::Command};

use fencepost_testing::{binary, running::Running, scratch};

use crate::{Run, binary, finish};

const PAGE: &str = concat!(
    include_str!("../../../docs/reference/certificates.md"),
    include_str!("../../../docs/reference/access.md"),
    include_str!("../../../docs/securing-a-cluster.md")
);

const OPERATOR: &str = "[ops]\ncertificates = [\"ops.internal\"]\noperate = true\n";

const TABLE: &str = "\
CALLER   GRANTS  WAITERS  USED  MAX GRANTS  MAX WAITERS  MAX TTL
billing       1        0    0%        1000          100      10m
ops           0        0     -           -            -        -
";

const JSON: &str = concat!(
    r#"{"callers":[{"name":"billing","grants":1,"waiters":0,"max_grants":1000,"max_waiters":100,"max_ttl_ms":600000},"#,
    r#"{"name":"ops","grants":0,"waiters":0,"max_grants":null,"max_waiters":null,"max_ttl_ms":null}],"#,
    r#""others":{"grants":0,"waiters":0}}"#
);

/// Returns the block of the page with this file name. The machines of the page become addresses of this machine.
fn block(name: &str, network: &str) -> String {
    let start = PAGE.split(&format!(" {name}\n")).nth(1).unwrap();
    let text = start.split("```").next().unwrap();
    text.replace("10.0.0", network)
}

/// A shell that finds the program, and stops at the first failure.
fn shell(directory: &Path, script: &str) -> Command {
    let mut command = binary::shell("bash");
    command
        .args(["-euc", script])
        .current_dir(directory)
        .env("FENCEPOST_TIMEOUT", "50s");
    command
}

async fn run(directory: &Path, script: &str) -> Run {
    finish(&mut shell(directory, script).into()).await
}

/// Starts the node with the command of the page for node 1.
fn start_node(directory: &Path, id: u8, network: &str) -> Running {
    let script = block("node-1.sh", network);
    let (first, own) = (
        format!("listen {network}.1"),
        format!("listen {network}.{id}"),
    );
    let script = script
        .replace("data-1", &format!("data-{id}"))
        .replace("node-1", &format!("node-{id}"))
        .replace(&first, &own);
    // A shell would leave its child behind when it is killed.
    let script = format!("exec {} --http-listen {network}.{id}:7300", script.trim());
    Running::start(&mut shell(directory, &script))
}

/// Returns the first three numbers of addresses that only this process uses, for each of two tests.
fn network(test: u32) -> String {
    let process = std::process::id();
    let third = 1 + (process / 100 + test) % 250;
    format!("127.{}.{third}", 128 + process % 72)
}

async fn start_cluster(path: &Path, network: &str) -> [Running; 3] {
    let caller = block("caller.sh", network).replace(" --dir prod", "");
    let created = run(path, &(block("certificates.sh", network) + &caller)).await;
    assert_eq!(created.code, Some(0), "{}", created.stderr);
    // The last table is that of `billing`.
    let access =
        OPERATOR.to_owned() + &block("caller.toml", network) + &block("limits.toml", network);
    fs::write(path.join("access.toml"), access).unwrap();
    let nodes = [1, 2, 3].map(|id| start_node(path, id, network));
    let formed = run(path, &block("form.sh", network)).await;
    assert_eq!(formed.code, Some(0), "{}", formed.stderr);
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn curl_accepts_the_certificates_of_the_page() {
    let (directory, network) = (scratch::in_memory(), network(1));
    let _nodes = start_cluster(directory.path(), &network).await;
    // The loopback address of node 1 is its address in this test.
    let script = format!(
        "curl() {{ command curl --silent --show-error --fail --noproxy '*' --retry 40 --retry-delay 1 \
         --retry-connrefused --connect-to localhost:7300:{network}.1:7300 \"$@\"; }}\n{}",
        block("ready.sh", &network).replace("127.0.0.1", &format!("{network}.1"))
    );
    let asked = run(directory.path(), &script).await;
    assert_eq!(asked.code, Some(0), "{}{}", asked.stdout, asked.stderr);
    assert_eq!(asked.stdout, "ok\nok\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_leads_to_a_secured_cluster() {
    let (directory, network) = (scratch::in_memory(), network(0));
    let path = directory.path();
    let _nodes = start_cluster(path, &network).await;

    let export = format!(
        "export FENCEPOST_ENDPOINTS={network}.1:7100,{network}.2:7100,{network}.3:7100 FENCEPOST_CA=ca.pem"
    );
    let billing = "--cert billing.pem --key billing-key.pem";
    let ops = "--cert ops.pem --key ops-key.pem";
    for (command, code, part) in [
        (format!("acquire invoices/17 {billing}"), 0, "invoices/17"),
        (format!("status {ops}"), 0, "3 voting nodes"),
        (format!("acquire orders/1 {billing}"), 3, "hold"),
        (format!("list orders/ {billing}"), 3, "read"),
        ("acquire invoices/18".to_owned(), 3, "certificate"),
        (format!("whoami {billing}"), 0, "invoices/"),
        (format!("inspect invoices/17 {billing}"), 0, "billing/"),
        (
            format!("acquire invoices/18 --ttl 1h {billing}"),
            2,
            "max_ttl = \"10m\"",
        ),
        (
            format!("whoami {billing}"),
            0,
            "max_grants 1000, max_waiters 100, max_ttl 10m",
        ),
        (
            format!("whoami {billing} --output json"),
            0,
            r#""operate":false,"usage":{"grants":1,"#,
        ),
        (
            format!("callers {billing}"),
            0,
            "Only operators see the other callers.",
        ),
        (format!("callers {ops}"), 0, TABLE),
        (format!("callers {ops} --output json"), 0, JSON),
    ] {
        let run = run(path, &format!("{export}\nfencepost {command}")).await;
        let printed = run.stdout + &run.stderr;
        assert_eq!(run.code, Some(code), "{command}: {printed}");
        assert!(printed.contains(part), "{command}: {printed}");
    }
    // What the running nodes present.
    for port in [7100, 7200, 7300] {
        let address = format!("{network}.2:{port}");
        let mut show = binary();
        show.current_dir(path).args(["cert", "show", &address]);
        let shown = finish(&mut show).await;
        assert_eq!(shown.code, Some(0), "{}{}", shown.stdout, shown.stderr);
        assert!(
            shown.stdout.contains(&format!("{network}.2")),
            "{}",
            shown.stdout
        );
    }
}
