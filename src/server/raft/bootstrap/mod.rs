//! How a node forms a new cluster, joins one, or returns to its own.
//!
//! A node with an empty data directory is *blank*. It cannot tell whether it is new, or a member whose disk was wiped. If it
//! formed a cluster in the second case, two clusters would grant the same locks. So a starting node asks the others first:
//!
//! 1. A node that belongs to a cluster checks that it is still a member and lacks no entries (`rejoin`). It neither
//!    votes nor campaigns until each member has answered, refused the connection, or been silent until the timeout.
//! 2. A blank node waits until a cluster calls it (`join`). That is a running one that adds it, or a new one that an operator
//!    has asked for (`form_on_request`). Only with `join` turned off does it form a cluster unasked (`form`).
//! 3. A blank node without a fixed id may learn that its cluster exists. It then starts again under a new id, and offers to
//!    replace the member at its address (`blank_node`).
//!
//! No node creates a cluster unless all other initial members have answered that they are blank. A node that is the only
//! initial member has no one to ask (see `sole_founder`). A node that has seen a cluster forms no other (`seen_cluster`).
//! If all volumes are missing at once, no node has seen one, and they look like a first installation. That is why forming
//! needs a permission that no restart repeats. If a second cluster forms all the same, the members of both report it
//! (`other_clusters`).
//!
//! A node does not exit because of a wrong setting. It cannot know which node has the wrong one, and the others continue
//! once it is corrected. Meanwhile, `RaftNode::why_no_part` says what it waits for.
//!
//! Start with `Bootstrapper::enter_cluster` below.

pub(super) mod blank_node;
mod form;
pub(super) mod form_on_request;
mod join;
mod other_clusters;
mod rejoin;
mod replies;
mod seen_cluster;
mod sole_founder;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize},
};

use tokio::sync::watch;

use crate::raft::{
    Bootstrap,
    adapter::Raft,
    base::ShutdownReason,
    identity::{Acknowledgements, ForeignCallers, Identity, LocalNode, Participation},
    liveness::Liveness,
    network::Network,
    peer_port::PeerPort,
};

use blank_node::Restart;

/// Brings this node into its cluster.
pub(super) struct Bootstrapper {
    raft: Raft,
    local: Arc<LocalNode>,
    participation: Arc<Participation>,
    acknowledgements: Arc<Acknowledgements>,
    network: Network,
    liveness: Arc<Liveness>,
    port: Arc<PeerPort>,
    shutdown_reason: ShutdownReason,
    restart: watch::Sender<Option<Restart>>,
    foreign_callers: Arc<ForeignCallers>,
    foreign_addresses: AtomicUsize,
    /// Set once [`Self::listen_for_members`] has returned.
    has_listened: AtomicBool,
}

impl Bootstrapper {
    /// From now on, a blank node reports why it does not serve calls yet.
    pub(super) fn new(
        raft: Raft,
        identity: &Identity,
        network: Network,
        liveness: Arc<Liveness>,
        port: Arc<PeerPort>,
        shutdown_reason: ShutdownReason,
    ) -> Self {
        let bootstrapper = Self {
            raft,
            local: identity.local(),
            participation: identity.participation(),
            acknowledgements: identity.acknowledgements(),
            network,
            liveness,
            port,
            shutdown_reason,
            restart: watch::Sender::default(),
            foreign_callers: identity.foreign_callers(),
            foreign_addresses: AtomicUsize::new(0),
            has_listened: AtomicBool::new(false),
        };
        if bootstrapper.local.cluster().is_none() {
            bootstrapper.report_waiting_for("the first responses of the other nodes");
        }
        bootstrapper
    }

    pub(super) async fn run(self: Arc<Self>) {
        tokio::join!(self.enter_cluster(), self.look_for_other_clusters());
    }

    /// Forms, joins or rejoins a cluster. Shuts the node down if it no longer belongs to its cluster.
    async fn enter_cluster(&self) {
        // The metrics contain the members only after Raft has started and can answer.
        drop(self.raft.is_initialized().await);
        let moved_from = match self.rejoin().await {
            Ok(moved_from) => moved_from,
            Err(refusal) => return self.shutdown_reason.set_identity_error(refusal),
        };
        self.participation.enable_voting();
        self.raft.runtime_config().elect(true);
        let formed = match self.local.config().bootstrap.clone() {
            Bootstrap::Join(_) => tokio::join!(self.wait_to_join(), self.listen_for_members()).0,
            Bootstrap::Form(list) => self.form_or_join(&list).await,
        };
        self.participation.set_why_no_part(None);
        if let Err(refusal) = formed {
            self.shutdown_reason.set_identity_error(refusal);
        } else if let Some(address) = moved_from {
            self.wait_for_contact(&address).await;
        }
    }

    /// Waits until this blank node must start again under another id, or for other members.
    pub(super) async fn restart_needed(&self) -> Restart {
        let mut restart = self.restart.subscribe();
        let needed = restart.wait_for(Option::is_some).await;
        let needed = needed.ok().and_then(|restart| restart.clone());
        needed.expect("the sender lives as long as this node")
    }

    fn report_waiting_for(&self, what: &str) {
        let why = format!("this node belongs to no cluster yet; it waits for {what}");
        self.participation.set_why_no_part(Some(why));
    }
}
