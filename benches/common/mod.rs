//! What `benches/clients` and `benches/peers` share. They are in different workspaces, so each includes this module.

pub(crate) mod machine;
pub(crate) mod markdown;
pub(crate) mod number;
pub(crate) mod summary;
pub(crate) mod zookeeper;
