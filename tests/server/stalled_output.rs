//! A node whose log or audit log is a pipe that is not read.

use std::{
    fs::File,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    sync::Arc,
};

use fencepost_proto::v1::{self, issuer_client::IssuerClient};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};
use rustix::{
    fs::{CWD, Mode, OFlags, mkfifoat},
    process::{Pid, Signal, kill_process},
};
use tokio::process::{Child, Command};

use crate::{
    metrics::get,
    nodes::{Nodes, acquire, expect_granted},
    serve::with_flags,
};

/// A named pipe. Reads and writes of the test do not block.
pub(crate) struct Pipe {
    pub(crate) path: PathBuf,
    file: File,
}

impl Pipe {
    pub(crate) fn new(path: PathBuf) -> Self {
        mkfifoat(CWD, &path, Mode::RWXU).unwrap();
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let file = File::options()
            .read(true)
            .write(true)
            .custom_flags(flags)
            .open(&path)
            .unwrap();
        Self { path, file }
    }

    /// Fills the pipe with empty lines, so that the next write hangs.
    pub(crate) fn fill(&self) {
        for size in [4_096, 1] {
            while (&self.file).write(&vec![b'\n'; size]).is_ok() {}
        }
    }

    fn read(&self) -> String {
        let mut bytes = Vec::new();
        // This fails when the pipe is empty.
        let _ = (&self.file).read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Reads at least to the end of the line that contains `expected`.
    pub(crate) async fn read_until(&self, expected: &str) -> String {
        let mut text = String::new();
        wait_until(expected, || {
            text.push_str(&self.read());
            text.find(expected)
                .is_some_and(|at| text[at..].contains('\n'))
        })
        .await;
        text
    }
}

impl Drop for Pipe {
    /// Lets a write of a failed test finish, because its runtime waits for that.
    fn drop(&mut self) {
        self.read();
    }
}

/// Starts a node process whose standard output and standard error are a full pipe.
fn start_with_stalled_reader(nodes: &Nodes) -> (Child, Pipe) {
    let pipe = Pipe::new(nodes.dir.path().join("log"));
    pipe.fill();
    let writer = || File::options().write(true).open(&pipe.path).unwrap();
    let mut command = Command::from(with_flags(nodes, 0));
    command.stdout(writer()).stderr(writer()).kill_on_drop(true);
    (command.spawn().unwrap(), pipe)
}

async fn make_grants(nodes: &Nodes, count: usize) {
    let address = format!("http://{}", nodes.flag(0, "listen"));
    let grant = || async {
        let mut issuer = IssuerClient::connect(address.clone()).await.ok()?;
        let call = issuer.acquire(acquire("door", "me", 60_000));
        tokio::time::timeout(TIMEOUT, call).await.ok()?.ok()
    };
    for _ in 0..count {
        eventually("the node grants", TIMEOUT, grant).await;
    }
}

fn terminate(node: &Child) {
    let pid = Pid::from_raw(node.id().unwrap().cast_signed()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
}

async fn exit_code(node: &mut Child) -> Option<i32> {
    let status = tokio::time::timeout(TIMEOUT, node.wait()).await;
    status.expect("the node exits").unwrap().code()
}

#[tokio::test]
async fn a_node_grants_and_stops_while_nobody_reads_its_log() {
    let nodes = Nodes::prepare(1);
    let (mut node, _pipe) = start_with_stalled_reader(&nodes);
    make_grants(&nodes, 1).await;
    terminate(&node);
    assert_eq!(exit_code(&mut node).await, Some(0));
}

#[tokio::test]
async fn a_node_that_fails_exits_while_nobody_reads_its_log() {
    let nodes = Nodes::prepare(1);
    let _busy = std::net::TcpListener::bind(nodes.flag(0, "listen")).unwrap();
    let (mut node, _pipe) = start_with_stalled_reader(&nodes);
    assert_eq!(exit_code(&mut node).await, Some(15));
}

#[test]
fn the_fatal_error_is_the_last_line_in_both_formats() {
    for format in ["text", "json"] {
        let mut nodes = Nodes::prepare(1);
        let directory = nodes.dir.path().display().to_string();
        nodes.set(0, "audit-log", &directory);
        nodes.set(0, "log-format", format);
        let log = String::from_utf8(with_flags(&nodes, 0).output().unwrap().stderr).unwrap();
        assert!(log.contains("opened the data directory"), "{log}");
        let last = log.lines().last().unwrap();
        assert!(last.contains("cannot be opened for appending"), "{log}");
    }
}

#[tokio::test]
async fn a_reader_that_continues_learns_of_dropped_lines_and_gets_the_last_ones() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "log-level", "info,h2=trace");
    nodes.set(0, "log-format", "json");
    let (mut node, pipe) = start_with_stalled_reader(&nodes);
    make_grants(&nodes, 40).await;
    let log = pipe.read_until("dropped log lines").await;
    let warning = log.lines().find(|line| line.contains("dropped log lines"));
    let warning: serde_json::Value = serde_json::from_str(warning.unwrap()).unwrap();
    assert!(warning["total"].as_u64().unwrap() > 0);
    let mut http = TcpStream::connect(nodes.flag(0, "http-listen")).unwrap();
    http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let metrics = std::io::read_to_string(http).unwrap();
    let (_, count) = metrics
        .split_once("\nfencepost_log_lines_dropped_total ")
        .unwrap();
    assert!(!count.starts_with('0'), "{metrics}");
    terminate(&node);
    pipe.read_until("\"stopped\"").await;
    assert_eq!(exit_code(&mut node).await, Some(0));
}

/// All nodes share one worker, so nothing would answer if the write blocked it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stalled_audit_write_delays_its_grant_but_not_probes_or_a_hand_over() {
    let mut nodes = Nodes::prepare(3);
    let mut pipes = Vec::new();
    for n in 0..3 {
        let pipe = Pipe::new(nodes.dir.path().join(format!("audit-{n}")));
        nodes.set(n, "audit-log", pipe.path.to_str().unwrap());
        nodes.run(n).await.unwrap();
        pipes.push(Arc::new(pipe));
    }
    let leader = nodes.leader().await;
    let next = (leader + 1) % 3;
    let mut issuer = nodes.issuer(leader);
    expect_granted(&mut issuer, acquire("first", "me", 60_000)).await;
    pipes[leader].fill();
    // A blocked worker also stops the timers. This thread then lets the test continue, and fail.
    let pipe = Arc::downgrade(&pipes[leader]);
    let rescue = std::thread::spawn(move || {
        std::thread::sleep(TIMEOUT);
        pipe.upgrade().map(|pipe| pipe.read())
    });
    let delayed =
        tokio::spawn(async move { issuer.acquire(acquire("delayed", "me", 60_000)).await });
    pipes[next].read_until("delayed").await;
    for path in ["/healthz", "/metrics"] {
        assert_eq!(get(&nodes, leader, path).await.0, 200);
    }
    assert!(!delayed.is_finished(), "the line comes before the response");

    let request = v1::TransferLeaderRequest {
        node_id: next as u64 + 1,
    };
    nodes
        .cluster(leader)
        .transfer_leader(request)
        .await
        .unwrap();
    expect_granted(&mut nodes.issuer(next), acquire("later", "me", 60_000)).await;
    assert!(!rescue.is_finished());

    let log = pipes[leader].read_until("later").await;
    assert!(log.contains("delayed"));
    for (index, line) in log.lines().filter(|line| !line.is_empty()).enumerate() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(line["index"], index);
    }
}
