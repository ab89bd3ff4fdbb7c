//! How a member of etcd is configured and started.

use std::{
    fmt::Display,
    path::{Path, PathBuf},
};

use super::SERVERS;

/// The server's program in the repository at `root`.
pub(crate) fn program(root: &Path) -> PathBuf {
    root.join(SERVERS).join("etcd")
}

/// The arguments of the member at `index` of `peers`. It keeps its data below its working directory.
///
/// Only the log level differs from the defaults: etcd logs slow requests, which would cost it CPU time under load.
pub(crate) fn arguments<A: Display>(index: usize, client: &A, peers: &[A; 3]) -> [String; 8] {
    let cluster = [0, 1, 2].map(|index| format!("{}=http://{}", index + 1, peers[index]));
    let peer = &peers[index];
    [
        format!("--name={}", index + 1),
        "--data-dir=data".to_owned(),
        "--log-level=error".to_owned(),
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{peer}"),
        format!("--initial-advertise-peer-urls=http://{peer}"),
        format!("--initial-cluster={}", cluster.join(",")),
    ]
}
