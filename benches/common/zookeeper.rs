//! How a ZooKeeper server is configured and started, and how it reports its role and version.

use std::{io, path::Path};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, ToSocketAddrs},
};

use super::SERVERS;

/// The settings of ZooKeeper's own example, and no limit for the connections from one address.
pub(crate) const SETTINGS: &str = "\
tickTime=2000
initLimit=10
syncLimit=5
dataDir=./data
forceSync=yes
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=srvr
";

/// The arguments of `java`, in a directory with `zoo.cfg`. `root` is that of the repository. The maximum heap size is
/// that of ZooKeeper's start script.
pub(crate) fn java_arguments(root: &Path) -> [String; 6] {
    let class_path = root.join(SERVERS).join("zookeeper/*");
    [
        "-Xmx1000m",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
        "-cp",
        &class_path.to_string_lossy(),
        "org.apache.zookeeper.server.quorum.QuorumPeerMain",
        "./zoo.cfg",
    ]
    .map(str::to_owned)
}

pub(crate) async fn is_leader(server: impl ToSocketAddrs) -> io::Result<bool> {
    Ok(status(server).await?.contains("Mode: leader"))
}

/// Returns the version without the commit that follows it. A server reports it only while it is part of a quorum.
pub(crate) async fn version(server: impl ToSocketAddrs) -> io::Result<String> {
    let status = status(server).await?;
    let build = status.strip_prefix("Zookeeper version: ");
    let (version, _) = build
        .and_then(|build| build.split_once('-'))
        .ok_or_else(|| io::Error::other(format!("ZooKeeper reports no version: {status}")))?;
    Ok(version.to_owned())
}

async fn status(server: impl ToSocketAddrs) -> io::Result<String> {
    let mut connection = TcpStream::connect(server).await?;
    connection.write_all(b"srvr").await?;
    let mut status = String::new();
    connection.read_to_string(&mut status).await?;
    Ok(status)
}
