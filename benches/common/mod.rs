//! What `benches/clients` and `benches/peers` share. They are in different workspaces, so each includes this module.

pub(crate) mod etcd;
pub(crate) mod machine;
pub(crate) mod markdown;
pub(crate) mod number;
pub(crate) mod program;
pub(crate) mod summary;
pub(crate) mod zookeeper;

/// Where `benches/servers/install` puts etcd and ZooKeeper, from the root of the repository.
const SERVERS: &str = "target/bench-servers";
