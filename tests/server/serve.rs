//! The node process: `--check`, exit codes, signals, the startup line and the audit log.

use std::{
    io::{BufRead, BufReader},
    os::unix::fs::PermissionsExt,
    process::{Command, Output, Stdio},
};

use fencepost_server::config::{Sources, is_blank};
use fencepost_testing::{
    binary::{clean_command, fencepost},
    process::Process,
    waiting::block_until,
};
use rustix::process::Signal;
use serde_json::Value;

use crate::nodes::Nodes;

pub(crate) fn with_flags(nodes: &Nodes, n: usize) -> Command {
    let mut command = fencepost(&["serve"]);
    for (name, value) in &nodes.slots[n].flags {
        match name.as_str() {
            // A flag can only turn a switch on.
            "join" => command.env("FENCEPOST_JOIN", value),
            _ => command.arg(format!("--{name}")).arg(value),
        };
    }
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn ends_with(output: &Output, code: i32, words: &[&str]) {
    let errors = text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{errors}");
    for word in words {
        assert!(errors.contains(word), "{word}: {errors}");
    }
}

/// Starts a node, and returns it with the line that announces its addresses.
fn start(mut command: Command) -> (Process, Value) {
    let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null()));
    let mut line = String::new();
    BufReader::new(process.child.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    (process, serde_json::from_str(&line).unwrap())
}

#[test]
fn check_prints_the_effective_configuration_and_changes_nothing() {
    let mut nodes = Nodes::prepare(3);
    // Flags would override the file and the environment.
    nodes.slots[0]
        .flags
        .retain(|(name, _)| !name.starts_with("election-"));
    let file = nodes.dir.path().join("node.toml");
    std::fs::write(&file, "heartbeat = \"70ms\"\nelection_min = \"400ms\"\n").unwrap();
    let output = with_flags(&nodes, 0)
        .env("FENCEPOST_CONFIG", &file)
        .env("FENCEPOST_ELECTION_MAX", "900ms")
        .arg("--check")
        .output()
        .unwrap();
    ends_with(&output, 0, &[]);
    let report = text(&output.stdout);
    for (key, value, source) in [
        ("node_id", "1", "flag --node-id"),
        ("heartbeat", "\"70ms\"", "node.toml, key heartbeat"),
        (
            "election_max",
            "\"900ms\"",
            "environment FENCEPOST_ELECTION_MAX",
        ),
        ("issuer", "\"fencepost\"", "default"),
    ] {
        let line = report.lines().find(|line| line.starts_with(key)).unwrap();
        assert!(line.contains(value) && line.ends_with(source), "{line}");
    }
    assert!(!nodes.dir.path().join("node-1").exists());
}

#[test]
fn a_misspelled_variable_stops_the_check_and_the_first_start_but_no_member() {
    const ERROR: &str = "rename it to FENCEPOST_DATA_DIR";
    let nodes = Nodes::prepare(1);
    let misspelled = |mut command: Command| {
        command.env("FENCEPOST_DATADIR", "data");
        command
    };
    let output = misspelled(with_flags(&nodes, 0)).output().unwrap();
    ends_with(&output, 10, &[ERROR]);
    let output = misspelled(fencepost(&["serve"])).output().unwrap();
    ends_with(&output, 10, &[ERROR, "data-dir is missing"]);

    let first = Process::spawn(with_flags(&nodes, 0).stdout(Stdio::null()));
    block_until("the node has a cluster", || {
        !is_blank(&nodes.dir.path().join("node-1"))
    });
    first.kill();
    let mut check = misspelled(with_flags(&nodes, 0));
    ends_with(&check.arg("--check").output().unwrap(), 10, &[ERROR]);

    let log = nodes.dir.path().join("log");
    let mut serve = misspelled(with_flags(&nodes, 0));
    serve.stderr(std::fs::File::create(&log).unwrap());
    let _node = Process::spawn(serve.stdout(Stdio::null()));
    block_until("the node has warned and started", || {
        let log = std::fs::read_to_string(&log).unwrap();
        log.contains(ERROR) && log.contains("listening")
    });
}

#[tokio::test]
async fn the_log_has_the_changes_of_operators_and_a_mass_revocation_does_not_flood_it() {
    let nodes = Nodes::prepare(1);
    let log = nodes.dir.path().join("log");
    let mut serve = with_flags(&nodes, 0);
    serve.stderr(std::fs::File::create(&log).unwrap());
    let _node = Process::spawn(serve.stdout(Stdio::null()));
    let client =
        fencepost::Client::connect([nodes.flag(0, "listen")], fencepost::Options::default())
            .unwrap();
    let resource = "invoices".parse().unwrap();
    fencepost_testing::waiting::eventually(
        "the node has a cluster",
        fencepost_testing::waiting::TIMEOUT,
        async || client.inspect(&resource).await.ok(),
    )
    .await;
    for token in 1..=300 {
        let token = token.to_string().parse().unwrap();
        client.revoke_now(&resource, token, None).await.unwrap();
    }
    client.raise_floor(7).await.unwrap();

    let read = || std::fs::read_to_string(&log).unwrap();
    block_until("the log has the last change", || {
        read().contains("RaiseFloorRequest { above: 7")
    });
    let log = read();
    let revocations: Vec<_> = log
        .lines()
        .filter(|line| line.contains("invoices"))
        .collect();
    assert!((1..100).contains(&revocations.len()), "{log}");
    assert!(revocations[0].contains("127.0.0.1"), "{log}");
}

#[test]
fn no_variable_of_a_documented_command_is_taken_for_a_mistake() {
    let manual = include_str!("../../docs/reference/commands.md");
    let names = manual
        .split(|c: char| !c.is_ascii_uppercase() && c != '_')
        .filter(|name| !["FENCEPOST_", "FENCEPOST_REGENERATE"].contains(name));
    let variables = names.map(|name| (name.to_owned(), "1".to_owned()));
    let sources = Sources::default().with_environment(variables);
    assert!(sources.environment.contains_key("FENCEPOST_ENDPOINTS"));
    let mistakes = sources.mistakes();
    assert!(
        mistakes.misspellings.is_empty() && mistakes.warnings.is_empty(),
        "{mistakes:?}"
    );
}

#[test]
fn all_configuration_errors_are_listed_and_the_exit_code_is_10() {
    let output = fencepost(&[
        "serve",
        "--node-id",
        "0",
        "--listen",
        "0.0.0.0:7100",
        "--cache-size",
        "-1",
        "--check",
    ])
    .output()
    .unwrap();
    ends_with(
        &output,
        10,
        &[
            "node-id",
            "data-dir is missing",
            "--insecure",
            "cache-size",
            "peers",
        ],
    );
    assert!(output.stdout.is_empty());
    let output = fencepost(&["serve", "--config", "no/such/file"])
        .output()
        .unwrap();
    ends_with(&output, 10, &["no/such/file"]);
}

#[test]
fn two_and_four_nodes_are_refused_with_the_reason() {
    for (count, reason) in [(2, "worse than one"), (4, "a fourth")] {
        let nodes = Nodes::prepare(count);
        let output = with_flags(&nodes, 0).output().unwrap();
        ends_with(&output, 10, &[reason, "3 or 5"]);
        assert!(!std::fs::exists(nodes.flag(0, "data-dir")).unwrap());
    }
}

#[test]
fn a_signal_stops_a_node_cleanly_and_a_busy_port_or_directory_has_its_own_code() {
    let nodes = Nodes::prepare(1);
    let (mut process, announced) = start(with_flags(&nodes, 0));
    assert_eq!(announced["event"], "listening");
    assert_eq!(announced["client"], nodes.flag(0, "listen"));
    let output = with_flags(&nodes, 0).output().unwrap();
    ends_with(&output, 15, &["--listen", "another process uses this port"]);
    let mut other = Nodes::prepare(1);
    other.set(0, "data-dir", nodes.flag(0, "data-dir"));
    ends_with(&with_flags(&other, 0).output().unwrap(), 11, &["in use"]);
    process.signal(Signal::TERM);
    assert_eq!(process.block_until_exit().code(), Some(0));
    let (mut again, _) = start(with_flags(&nodes, 0));
    again.signal(Signal::INT);
    assert_eq!(again.block_until_exit().code(), Some(0));
}

#[test]
fn a_closed_terminal_stops_a_node_cleanly_unless_it_runs_under_nohup() {
    let nodes = Nodes::prepare(1);
    let under = |words: &[&str]| {
        let own = with_flags(&nodes, 0);
        let mut command = clean_command(words[0]);
        command
            .args(&words[1..])
            .arg(own.get_program())
            .args(own.get_args())
            .stdin(Stdio::null());
        start(command).0
    };
    // If the tests run under nohup, their children ignore SIGHUP too, unless the default is restored.
    let mut process = under(&["env", "--default-signal=HUP"]);
    process.signal(Signal::HUP);
    assert_eq!(process.block_until_exit().code(), Some(0));
    let mut process = under(&["nohup"]);
    process.signal(Signal::HUP);
    process.signal(Signal::TERM);
    // If the node handled both signals, the second one would end it immediately with code 143.
    assert_eq!(process.block_until_exit().code(), Some(0));
}

#[test]
fn damage_has_its_own_code_and_names_the_remedy() {
    let nodes = Nodes::prepare(1);
    let (mut process, announced) = start(with_flags(&nodes, 0));
    let http = announced["http"].as_str().unwrap().to_owned();
    block_until("the node is ready", || ready(&http));
    process.signal(Signal::KILL);
    process.block_until_exit();
    std::fs::remove_dir_all(std::path::Path::new(nodes.flag(0, "data-dir")).join("log.sled"))
        .unwrap();
    let output = with_flags(&nodes, 0).output().unwrap();
    ends_with(&output, 12, &["damaged", "remove-node 1", "add-node"]);
}

#[test]
fn the_audit_log_has_every_entry_without_a_gap() {
    let mut nodes = Nodes::prepare(1);
    let path = nodes.dir.path().join("audit.jsonl");
    nodes.set(0, "audit-log", &path.display().to_string());
    std::fs::write(&path, "{\"v\":1,\"torn").unwrap();
    for _ in 0..2 {
        let (mut process, announced) = start(with_flags(&nodes, 0));
        let http = announced["http"].as_str().unwrap().to_owned();
        block_until("the node is ready", || ready(&http));
        process.signal(Signal::TERM);
        assert_eq!(process.block_until_exit().code(), Some(0));
    }
    let log = std::fs::read_to_string(&path).unwrap();
    let lines: Vec<Value> = log
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    assert_eq!(
        lines.len() + 1,
        log.lines().count(),
        "only the torn line cannot be read"
    );
    let mut next = None;
    let mut starts = 0;
    for line in &lines {
        let index = line["index"].as_u64().unwrap();
        if line["kind"] == "start" {
            starts += 1;
        } else {
            assert_eq!(Some(index), next, "{line}");
        }
        next = Some(index + 1);
    }
    assert_eq!(starts, 2);
}

/// Returns whether a node process is ready.
fn ready(http: &str) -> bool {
    use std::io::{Read, Write};
    let Ok(mut stream) = std::net::TcpStream::connect(http) else {
        return false;
    };
    let request = "GET /readyz HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n";
    let mut answer = String::new();
    stream.write_all(request.as_bytes()).is_ok()
        && stream.read_to_string(&mut answer).is_ok()
        && answer.starts_with("HTTP/1.1 200")
}

#[test]
fn the_files_of_a_node_are_readable_only_by_its_user() {
    let mut nodes = Nodes::prepare(1);
    let root = nodes.dir.path().join("new");
    let audit = root.join("audit.log").display().to_string();
    nodes.set(0, "data-dir", &root.join("node").display().to_string());
    nodes.set(0, "audit-log", &audit);
    let serve = with_flags(&nodes, 0);
    let words = [serve.get_program()].into_iter().chain(serve.get_args());
    let mut shell = clean_command("sh");
    shell
        .args(["-c", "umask 000; exec \"$@\"", "sh"])
        .args(words);
    let (mut process, _) = start(shell);
    process.signal(Signal::TERM);
    assert_eq!(process.block_until_exit().code(), Some(0));
    let mut left = vec![root];
    let mut seen = 0;
    while let Some(path) = left.pop() {
        let about = std::fs::metadata(&path).unwrap();
        let mode = about.permissions().mode() & 0o777;
        let expected = if about.is_dir() { 0o700 } else { 0o600 };
        assert_eq!(mode, expected, "{}: {mode:o}", path.display());
        if about.is_dir() {
            let within = std::fs::read_dir(&path).unwrap();
            left.extend(within.map(|entry| entry.unwrap().path()));
        }
        seen += 1;
    }
    assert!(seen > 7, "the database and the audit log are among them");
}

#[test]
fn a_node_that_waits_for_its_cluster_logs_from_the_start_what_it_waits_for() {
    let nodes = Nodes::prepare(3);
    let mut child = with_flags(&nodes, 0)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let log = BufReader::new(child.stderr.take().unwrap());
    let first = log.lines().map(Result::unwrap).find_map(|line| {
        let (_, what) = line.split_once("it waits for")?;
        Some(what.trim().to_owned())
    });
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(!first.unwrap().is_empty());
}
