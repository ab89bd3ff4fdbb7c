//! How a ZooKeeper server is configured and started, and how it says whether it leads.

use std::io;

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, ToSocketAddrs},
};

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

/// The arguments of `java`, in a directory with `zoo.cfg`. The maximum heap size is that of ZooKeeper's start script.
pub(crate) const JAVA_ARGUMENTS: [&str; 6] = [
    "-Xmx1000m",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-cp",
    "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar",
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "./zoo.cfg",
];

pub(crate) async fn is_leader(server: impl ToSocketAddrs) -> io::Result<bool> {
    let mut connection = TcpStream::connect(server).await?;
    connection.write_all(b"srvr").await?;
    let mut status = String::new();
    connection.read_to_string(&mut status).await?;
    Ok(status.contains("Mode: leader"))
}
