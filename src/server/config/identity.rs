//! Validates who a node is: its id, its peer address and its cluster. Without an id in the settings, it finds one in its
//! data directory, or by its address in `peers`.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};

use super::{
    ClusterSetup, Config, Source,
    validate::Validator,
    values::{boolean, founding_nodes, peers},
};
use crate::{raft::ReplaceSettings, store};

/// The fields of [`Config`] that depend on each other and on the data directory.
pub(super) struct IdentitySettings {
    pub(super) node_id: u64,
    pub(super) cluster_setup: ClusterSetup,
    pub(super) peer_advertise: Option<String>,
    pub(super) joins: bool,
    pub(super) auto_replaces: bool,
}

impl Validator {
    fn cluster_setup(
        &mut self,
        joins: bool,
        node_id: Option<u64>,
        data_dir: Option<&Path>,
    ) -> Option<ClusterSetup> {
        if !self.raw_values.contains_key("peers") {
            if joins && !data_dir.is_none_or(is_blank) {
                return Some(ClusterSetup::Join(BTreeMap::new()));
            }
            let id = node_id.unwrap_or(1);
            self.add_error(
                "peers",
                format!(
                    "is missing: list the nodes of the cluster (--peers \
                     1=host:7200,2=host:7200,3=host:7200), or only this node for an experiment \
                     (--peers {id}=127.0.0.1:7200)"
                ),
            );
            return None;
        }
        if joins {
            return self.optional("peers", peers).map(ClusterSetup::Join);
        }
        let list = self.optional("peers", founding_nodes)?;
        if let Some(id) = node_id.filter(|id| !list.contains_key(id)) {
            self.add_error(
                "peers",
                format!(
                    "does not name this node, {id}: list all founding nodes, this one \
                         included"
                ),
            );
        }
        Some(ClusterSetup::Form(list))
    }

    /// Returns the node's id, how it finds its cluster, and the peer address that it advertises.
    pub(super) fn identity(
        &mut self,
        mut node_id: Option<u64>,
        data_dir: Option<&Path>,
        peer_listen: Option<SocketAddr>,
    ) -> Option<IdentitySettings> {
        let joins = self.required("join", boolean);
        let mut cluster_setup =
            joins.and_then(|joins| self.cluster_setup(joins, node_id, data_dir));
        let auto_replaces = self.required("auto-replace", boolean);
        if auto_replaces == Some(true) {
            self.check_auto_replace(cluster_setup.as_ref());
        }
        let mut listed_address = None;
        if !self.raw_values.contains_key("node-id")
            && let (Some(setup), Some(dir), Some(listen)) =
                (&mut cluster_setup, data_dir, peer_listen)
            && let Some((id, address)) = self.derive_node_id(setup, dir, listen)
        {
            (node_id, listed_address) = (Some(id), address);
        }
        let peers = cluster_setup.as_ref().map(ClusterSetup::peers);
        let listed = peers.is_some_and(|list| node_id.is_some_and(|id| list.contains_key(&id)));
        if let Some(list) = peers.filter(|_| listed_address.is_none()) {
            self.check_own_peer_address(node_id, peer_listen, list);
        }
        let advertised = self.advertised("peer-advertise", "peer-listen", peer_listen, listed);
        Some(IdentitySettings {
            node_id: node_id?,
            cluster_setup: cluster_setup?,
            peer_advertise: advertised.or(listed_address),
            joins: joins?,
            auto_replaces: auto_replaces?,
        })
    }

    /// Finds the id of a node that has none in its settings. Also returns its address if `peers` has it.
    fn derive_node_id(
        &mut self,
        cluster_setup: &mut ClusterSetup,
        data_dir: &Path,
        peer_listen: SocketAddr,
    ) -> Option<(u64, Option<String>)> {
        let text = |name| self.raw_values.get(name).map(|raw| raw.text.clone());
        let own_addresses = match text("peer-advertise") {
            Some(advertised) => vec![advertised],
            None => text("peer-listen")
                .into_iter()
                .chain([peer_listen.to_string()])
                .collect(),
        };
        let stored = stored_id(data_dir);
        let (listed_id, address) = own_entry(cluster_setup.peers(), &own_addresses).unzip();
        if listed_id.is_none() && stored.is_none() {
            self.add_error(
                "peers",
                format!(
                    "does not have the peer address of this node, {}, by which it finds its id: \
                     correct the list, or set --peer-advertise to its entry there. A node that you \
                     add may instead have a --node-id that the cluster has never used",
                    own_addresses[0]
                ),
            );
        }
        let id = stored.or(listed_id)?;
        // A node that has replaced a founder is not one itself.
        if let ClusterSetup::Form(peers) = cluster_setup
            && listed_id.map_or(!peers.contains_key(&id), |listed| listed != id)
        {
            *cluster_setup = ClusterSetup::Join(std::mem::take(peers));
        }
        Some((id, address))
    }

    fn check_auto_replace(&mut self, cluster_setup: Option<&ClusterSetup>) {
        if self.raw_values.contains_key("node-id") {
            self.add_error(
                "auto-replace",
                "needs a node that chooses its id itself: remove --node-id, and list this \
                 node's peer address in --peers",
            );
        } else if cluster_setup.is_some_and(|setup| setup.peers().len() <= 1) {
            self.add_error(
                "auto-replace",
                "needs the other members in --peers: without them, a node with an empty data \
                 directory cannot find its cluster",
            );
        }
    }

    /// Rejects a `peer-listen` that does not match this node's own entry in `peers`, as when it was
    /// copied from another node's configuration. `peer-advertise` allows address translation.
    fn check_own_peer_address(
        &mut self,
        node_id: Option<u64>,
        listen: Option<SocketAddr>,
        list: &BTreeMap<u64, String>,
    ) {
        let Some((id, listen)) = node_id.zip(listen) else {
            return;
        };
        let Some(own) = list.get(&id) else {
            return;
        };
        let is_other_machine = address_of(own).is_some_and(|ip| ip != listen.ip());
        let is_other_node =
            *own != listen.to_string() && list.values().any(|entry| *entry == listen.to_string());
        if listen.ip().is_unspecified()
            || self.raw_values.contains_key("peer-advertise")
            || !(is_other_machine || is_other_node)
        {
            return;
        }
        self.add_error(
            "peer-listen",
            format!(
                "is {listen}, but `peers` has the address {own} for this node, {id}: correct one \
                 of the two, or set --peer-advertise {own} if connections to that address reach \
                 this node"
            ),
        );
    }
}

/// Whether the directory belongs to no cluster yet. It is not opened, because `--check` runs beside the
/// node that uses it. An unreadable or damaged directory is not blank: the store reports what is wrong.
#[must_use]
pub fn is_blank(data_dir: &Path) -> bool {
    let path = data_dir.join("IDENTITY");
    let identity = input_file::require_regular(&path)
        .and_then(|()| input_file::read_text(&path, SMALL_FILE_BYTES_MAX));
    match identity {
        Ok(text) => text.lines().any(|line| line == "state forming"),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Returns the IP address in `host:port`, or `None` for a host name.
fn address_of(host_and_port: &str) -> Option<IpAddr> {
    let (host, _port) = fencepost_dial::split_address(host_and_port).ok()?;
    host.parse().ok()
}

/// The id in a directory that belongs to a cluster.
fn stored_id(data_dir: &Path) -> Option<u64> {
    let identity = store::peek_identity(data_dir)?;
    identity.binding().map(|_| identity.node_id)
}

/// The entry of `peers` with one of a node's own addresses.
fn own_entry(peers: &BTreeMap<u64, String>, own_addresses: &[String]) -> Option<(u64, String)> {
    let mut entries = peers.iter();
    let (id, address) = entries.find(|(_, address)| own_addresses.contains(address))?;
    Some((*id, address.clone()))
}

impl Config {
    /// Whether this node needs the setting `issuer` before it forms a cluster. All clusters with the default name would
    /// share it, so guards could not tell their tokens apart. The default serves tests, and clusters that have it already.
    pub(crate) fn lacks_issuer(&self) -> bool {
        let issuer = self.raw_values.get("issuer");
        self.joins && issuer.is_none_or(|raw| raw.source == Source::Default)
    }

    /// Returns the settings for replacing a member, if this node found its address in `peers` and has no fixed id.
    pub(crate) fn replace_settings(&self) -> Option<ReplaceSettings> {
        let peers = self.cluster_setup.peers();
        let (listed_id, _) = own_entry(peers, self.peer_advertise.as_slice())?;
        let is_automatic = self.auto_replaces;
        // The leader promotes each learner that may replace a member. One that an operator has added must stay a learner.
        // A replacement differs from it by its id, which is not the one in `peers`.
        let may_be_learner =
            self.joins && !is_automatic && stored_id(&self.data_dir) == Some(listed_id);
        (self.derives_node_id && !may_be_learner).then(|| ReplaceSettings {
            is_automatic,
            peers: peers.clone(),
        })
    }
}
