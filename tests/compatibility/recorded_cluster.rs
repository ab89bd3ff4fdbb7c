//! A copy of a cluster that `record-cluster.sh` or `record-level.sh` has packed.

use std::{fs::File, net::TcpListener, path::Path};

use fencepost_testing::{binary, running::Running, waiting::eventually};
use flate2::read::GzDecoder;
use serde_json::Value;

use crate::{
    read,
    shell::{Shell, listening, parse},
};

pub(crate) const NODES: [u64; 3] = [1, 3, 4];

/// Several runs of the tests may wait for the same addresses.
const ADDRESSES_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(300);

pub(crate) struct RecordedCluster {
    pub(crate) shell: Shell,
    /// What the release reported before it ended.
    pub(crate) report: Value,
    /// The addresses of the members are stored, so only one copy can run on a machine. This port is the lock:
    /// unlike a file, it works for all users and all values of `TMPDIR`.
    _addresses: TcpListener,
}

impl RecordedCluster {
    pub(crate) async fn unpack(archive: &Path) -> Self {
        println!("{}", archive.display());
        let mut shell = Shell::new(binary::path());
        let archive = GzDecoder::new(File::open(archive).unwrap());
        tar::Archive::new(archive).unpack(shell.path("")).unwrap();
        let report = parse(&read(&shell.path("report.json")));
        let ip = report["ip"].as_str().unwrap();
        let endpoints = NODES.map(|id| format!("{ip}:1710{id}")).join(",");
        shell.variables.push(("FENCEPOST_ENDPOINTS", endpoints));
        shell
            .variables
            .push(("FENCEPOST_ELECTION_MIN", "1s".into()));
        shell
            .variables
            .push(("FENCEPOST_ELECTION_MAX", "1500ms".into()));
        let lock = format!("{ip}:17000");
        let bind = async || TcpListener::bind(&lock).ok();
        let _addresses = eventually(&format!("{lock} is free"), ADDRESSES_TIMEOUT, bind).await;
        Self {
            shell,
            report,
            _addresses,
        }
    }

    /// The command line with which the release ran a node.
    pub(crate) fn command_line(&self, id: u64) -> String {
        read(&self.shell.path(&format!("node-{id}.args")))
    }

    /// Starts nodes with today's binary and their original command lines.
    pub(crate) fn start(&self, ids: &[u64]) -> Vec<Running> {
        let start = |id: &u64| self.shell.start(&self.command_line(*id));
        let mut nodes: Vec<_> = ids.iter().map(start).collect();
        for node in &mut nodes {
            listening(node);
        }
        nodes
    }

    /// A list in the report.
    pub(crate) fn reported(&self, name: &str) -> &[Value] {
        let list = self.report[name].as_array().unwrap();
        assert!(!list.is_empty(), "the report has no {name}");
        list
    }
}
