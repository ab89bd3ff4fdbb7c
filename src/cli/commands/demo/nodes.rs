//! Runs three nodes, each as a `fencepost serve` process with its own directory.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    net::SocketAddr,
    path::{Path, PathBuf},
};

use tokio::process::Child;

use super::child;
use crate::os::ports;
use crate::output::exit::{Failure, UNEXPECTED};

pub(super) const COUNT: usize = 3;

/// The number of log lines that are printed when a node fails.
const LOG_LINES: usize = 8;

/// How much of the end of a log is searched for these lines.
const LOG_TAIL_BYTES: u64 = 64 * 1024;

/// The addresses of a node, and its process while it runs.
struct NodeProcess {
    id: u64,
    client: SocketAddr,
    peer: SocketAddr,
    http: SocketAddr,
    process: Option<Child>,
}

/// All nodes. Dropping this value kills their processes.
pub(super) struct NodeProcesses {
    directory: PathBuf,
    issuer: String,
    nodes: Vec<NodeProcess>,
}

impl NodeProcesses {
    /// Chooses free ports. [`Self::start_all`] starts the nodes.
    pub(super) fn plan(directory: &Path, issuer: &str) -> Result<Self, Failure> {
        let free = ports::free(COUNT * 3, std::process::id()).ok_or_else(|| {
            Failure::new(
                UNEXPECTED,
                "cannot find nine free ports between 20000 and 32000 on 127.0.0.1",
            )
        })?;
        let nodes = (1..)
            .zip(free.as_chunks().0)
            .map(|(id, &[client, peer, http])| NodeProcess {
                id,
                client,
                peer,
                http,
                process: None,
            });
        Ok(Self {
            directory: directory.to_owned(),
            issuer: issuer.to_owned(),
            nodes: nodes.collect(),
        })
    }

    /// The client addresses, in the order of the ids.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|node| node.client.to_string())
            .collect()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> + use<> {
        let ids: Vec<_> = self.nodes.iter().map(|node| node.id).collect();
        ids.into_iter()
    }

    pub(super) fn endpoint(&self, id: u64) -> Option<SocketAddr> {
        self.nodes
            .iter()
            .find(|node| node.id == id)
            .map(|node| node.client)
    }

    pub(super) fn pid(&self, id: u64) -> Option<u32> {
        let node = self.nodes.iter().find(|node| node.id == id)?;
        node.process.as_ref()?.id()
    }

    /// Starts all nodes that are not running, with the data in their directories.
    pub(super) fn start_all(&mut self) -> Result<(), Failure> {
        let peers: Vec<_> = self
            .nodes
            .iter()
            .map(|node| format!("{}={}", node.id, node.peer))
            .collect();
        let peers = peers.join(",");
        for node in self.nodes.iter_mut().filter(|node| node.process.is_none()) {
            let started = node.start(&self.directory, &self.issuer, &peers);
            started.map_err(|error| {
                Failure::new(
                    UNEXPECTED,
                    format_args!("cannot start node {}: {error}", node.id),
                )
            })?;
        }
        Ok(())
    }

    /// Sends SIGKILL to a node and waits until it has exited.
    pub(super) async fn sigkill(&mut self, id: u64) -> io::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.id == id) {
            if let Some(mut process) = node.process.take() {
                process.kill().await?;
            }
        }
        Ok(())
    }

    /// Sends SIGKILL to all nodes at the same time and waits until they have exited.
    pub(super) async fn sigkill_all(&mut self) -> io::Result<()> {
        let running = self.nodes.iter_mut().filter_map(|node| node.process.take());
        let mut processes: Vec<_> = running.collect();
        for process in &mut processes {
            process.start_kill()?;
        }
        for process in &mut processes {
            process.wait().await?;
        }
        Ok(())
    }

    /// Returns an error with the end of the node's log if a node has exited unexpectedly.
    pub(super) fn check_running(&mut self) -> Result<(), Failure> {
        for node in &mut self.nodes {
            let Some(process) = &mut node.process else {
                continue;
            };
            let Some(status) = process.try_wait()? else {
                continue;
            };
            let log = log_file(&self.directory, node.id);
            let mut failure = Failure::new(
                UNEXPECTED,
                format_args!(
                    "node {} stopped unexpectedly ({status}); its log ends with:",
                    node.id
                ),
            );
            for line in last_lines(&log) {
                failure = failure.hint(line);
            }
            return Err(failure);
        }
        Ok(())
    }
}

impl NodeProcess {
    fn start(&mut self, directory: &Path, issuer: &str, peers: &str) -> io::Result<()> {
        let data = directory.join(format!("node-{}", self.id));
        let flags = [
            ("--node-id", self.id.to_string()),
            ("--data-dir", data.display().to_string()),
            ("--issuer", issuer.to_owned()),
            ("--listen", self.client.to_string()),
            ("--peer-listen", self.peer.to_string()),
            ("--http-listen", self.http.to_string()),
            ("--peers", peers.to_owned()),
            // The demo writes only a few megabytes, so it may run on a nearly full disk.
            ("--free-space-floor", "0".to_owned()),
        ];
        let mut arguments = vec!["serve".into()];
        for (flag, value) in flags {
            arguments.extend([flag.into(), value.into()]);
        }
        let log = File::options()
            .append(true)
            .create(true)
            .open(log_file(directory, self.id))?;
        let child = child::command(&arguments)?
            .env("FENCEPOST_JOIN", "false")
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.process = Some(child);
        Ok(())
    }
}

fn log_file(directory: &Path, id: u64) -> PathBuf {
    directory.join(format!("node-{id}.log"))
}

fn read_tail(log: &Path) -> io::Result<String> {
    let mut file = File::open(log)?;
    let start = file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES);
    file.seek(SeekFrom::Start(start))?;
    let mut tail = Vec::new();
    file.take(LOG_TAIL_BYTES).read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

fn last_lines(log: &Path) -> Vec<String> {
    let text = read_tail(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().map(str::to_owned).collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].to_vec()
}
