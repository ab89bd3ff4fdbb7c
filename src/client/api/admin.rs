//! Administration: node status, the level, the token floor, and cluster membership.

use fencepost_proto::v1::{self, replace_node_response};

use super::Client;
use super::convert::{self, DecodeError};
use super::status::{CallerIdentity, Leader, Member, NodeStatus};
use crate::base::address::Address;
use crate::base::error::{Error, ErrorKind};
use crate::transport::method::{
    AddNode, Finalize, FormCluster, Method, Promote, RaiseFloor, RemoveNode, ReplaceNode,
    ShowStatus, TransferLeader, TransferLeaderTo, UpdateNode, WhoAmI,
};

/// How far [`Client::replace_node`] has got.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplaceOutcome {
    /// The new node is a member, with this id. The cluster removes the old one and promotes the new one by itself.
    Started(u64),
    /// Nothing was done yet: repeat the call. The text says what the leader waits for.
    WaitingFor(String),
}

/// The result of [`Client::finalize`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finalized {
    /// The [level](NodeStatus::level) of the cluster.
    pub level: u32,
    /// The cluster had this level before, possibly because of an earlier attempt of this call.
    pub already: bool,
}

impl Client {
    /// Returns the status of one node: the leader if it is known, or else the first node that answers.
    ///
    /// # Errors
    ///
    /// A failed call had no effect. If the nodes that answer are not part of a cluster yet, the call fails at
    /// once, with [`Cause::Forming`](crate::Cause::Forming).
    pub async fn status(&self) -> Result<NodeStatus, Error> {
        self.call::<ShowStatus, _>(v1::StatusRequest {}, convert::node_status)
            .await
    }

    /// Returns the status of the node at `address`, without retries and without asking any other node.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn status_of(&self, address: &Address) -> Result<NodeStatus, Error> {
        self.call_node::<ShowStatus, _>(address, v1::StatusRequest {}, convert::node_status)
            .await
    }

    /// Makes one attempt at one node.
    async fn call_node<M: Method, T>(
        &self,
        address: &Address,
        request: M::Request,
        decode: impl FnOnce(M::Response) -> Result<T, DecodeError>,
    ) -> Result<T, Error> {
        let mut attempts = self.attempts::<M>();
        let timeout =
            attempts.next_timeout(self.state.options.attempt_timeout, self.state.clock.now());
        attempts.count = 1;
        match self.state.send_once::<M>(address, request, timeout).await {
            Ok(response) => decode(response).map_err(|error| self.bad_answer(&attempts, error)),
            Err(error) => {
                let kind = attempts.record_failure(address.clone(), error);
                Err(self
                    .state
                    .error(&attempts, kind.unwrap_or(ErrorKind::Unavailable)))
            }
        }
    }

    /// Returns the endpoints that the client was created with, for example to call [`status_of`](Self::status_of) on
    /// each of them.
    #[must_use]
    pub fn endpoints(&self) -> Vec<Address> {
        self.state.view().router.configured().to_vec()
    }

    /// Returns the caller as the cluster knows it. `None` if the cluster has no access control.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Denied`] if the cluster does not know the caller.
    pub async fn who_am_i(&self) -> Result<Option<CallerIdentity>, Error> {
        self.call::<WhoAmI, _>(v1::WhoAmIRequest {}, |response| {
            Ok((!response.caller.is_empty()).then_some(CallerIdentity {
                name: response.caller,
                read: response.read,
                hold: response.hold,
                admit: response.admit,
                operate: response.operate,
            }))
        })
        .await
    }

    /// Enables the log commands of the leader's version, after an upgrade of all nodes. **After a success or an unknown
    /// outcome, no node can be downgraded.**
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Refused`] unless all members answer, and support these commands. The call is safe to repeat.
    pub async fn finalize(&self) -> Result<Finalized, Error> {
        self.call::<Finalize, _>(v1::FinalizeRequest {}, |response| {
            Ok(Finalized {
                level: response.level,
                already: response.already,
            })
        })
        .await
    }

    /// Raises all future tokens above `above` and returns the resulting floor. Never lowers the floor.
    ///
    /// # Errors
    ///
    /// `above` may be at most one day ahead of the leader's clock, in microseconds since 1970. The call is safe to
    /// repeat.
    pub async fn raise_floor(&self, above: u64) -> Result<u64, Error> {
        self.send_raise_floor(above, false).await
    }

    /// Like [`raise_floor`](Self::raise_floor), for tokens of a cluster whose clocks were ahead. This cannot be
    /// undone: until the clock reaches `above`, the floor must be raised again after each loss of all disks.
    ///
    /// # Errors
    ///
    /// `above` may be at most 100 years ahead of the leader's clock. The call is safe to repeat.
    pub async fn raise_floor_beyond_clock(&self, above: u64) -> Result<u64, Error> {
        self.send_raise_floor(above, true).await
    }

    async fn send_raise_floor(&self, above: u64, beyond_clock: bool) -> Result<u64, Error> {
        let request = v1::RaiseFloorRequest {
            above,
            beyond_clock,
        };
        self.call::<RaiseFloor, _>(request, |response| Ok(response.floor))
            .await
    }

    /// Adds a running node without data as a learner.
    ///
    /// # Errors
    ///
    /// If the outcome is unknown, check [`status`](Self::status) before you repeat the call.
    pub async fn add_node(
        &self,
        node_id: u64,
        peer_address: &str,
    ) -> Result<Option<Member>, Error> {
        let request = v1::AddNodeRequest {
            node_id,
            peer_address: peer_address.to_owned(),
        };
        self.call::<AddNode, _>(request, |response| Ok(response.member.map(convert::member)))
            .await
    }

    /// Makes a learner that has caught up a voter.
    ///
    /// # Errors
    ///
    /// If the outcome is unknown, check [`status`](Self::status) before you repeat the call.
    pub async fn promote(&self, node_id: u64) -> Result<(), Error> {
        let request = v1::PromoteRequest { node_id };
        self.call::<Promote, _>(request, |_| Ok(())).await
    }

    /// Removes a voter or learner, whether or not it is running.
    ///
    /// # Errors
    ///
    /// If the outcome is unknown, check [`status`](Self::status) before you repeat the call.
    pub async fn remove_node(&self, node_id: u64) -> Result<(), Error> {
        let request = v1::RemoveNodeRequest { node_id };
        self.call::<RemoveNode, _>(request, |_| Ok(())).await
    }

    /// Records that a member runs at another peer address now. It must be silent at the old one, and all other voters
    /// must answer.
    ///
    /// # Errors
    ///
    /// The call is safe to repeat.
    pub async fn update_node(&self, node_id: u64, peer_address: &str) -> Result<(), Error> {
        let request = v1::UpdateNodeRequest {
            node_id,
            peer_address: peer_address.to_owned(),
            old_process_gone: false,
        };
        self.call::<UpdateNode, _>(request, |_| Ok(())).await
    }

    /// Confirms to the node at `address` that a member runs only at `peer_address`. This is for a cluster that has no
    /// quorum without this member. Call it for each running node, and then [`update_node`](Self::update_node) until it
    /// succeeds. **If the member also runs elsewhere, two holders may get one lock.**
    ///
    /// # Errors
    ///
    /// The call is safe to repeat.
    pub async fn confirm_move(
        &self,
        address: &Address,
        node_id: u64,
        peer_address: &str,
    ) -> Result<(), Error> {
        let request = v1::UpdateNodeRequest {
            node_id,
            peer_address: peer_address.to_owned(),
            old_process_gone: true,
        };
        self.call_node::<UpdateNode, _>(address, request, |_| Ok(()))
            .await
    }

    /// Asks the node at `address` to form a new cluster, without retries. Only the initial member with the lowest id does
    /// that. The others make the same checks, and then fail with [`ErrorKind::Unavailable`].
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Refused`] unless all initial members are blank and have seen no cluster. The call is safe to repeat.
    pub async fn form_cluster(&self, address: &Address) -> Result<(), Error> {
        self.call_node::<FormCluster, _>(address, v1::FormClusterRequest {}, |_| Ok(()))
            .await
    }

    /// Starts to replace a member that lost its data by the empty node at its peer address.
    ///
    /// # Errors
    ///
    /// The call is safe to repeat.
    pub async fn replace_node(&self, node_id: u64) -> Result<ReplaceOutcome, Error> {
        use replace_node_response::Outcome;
        let decode = |response: v1::ReplaceNodeResponse| {
            Ok(match convert::required(response.outcome, "outcome")? {
                Outcome::NewNodeId(id) => ReplaceOutcome::Started(id),
                Outcome::WaitingFor(what) => ReplaceOutcome::WaitingFor(what),
            })
        };
        let request = v1::ReplaceNodeRequest { node_id };
        self.call::<ReplaceNode, _>(request, decode).await
    }

    /// Transfers leadership to the voter `node_id`, or to a healthy voter near the others. Returns the new leader.
    ///
    /// # Errors
    ///
    /// If the outcome is unknown, check [`status`](Self::status) before you repeat the call.
    pub async fn transfer_leader(&self, node_id: Option<u64>) -> Result<Option<Leader>, Error> {
        let request = v1::TransferLeaderRequest {
            node_id: node_id.unwrap_or(0),
        };
        let decode =
            |response: v1::TransferLeaderResponse| Ok(response.leader.map(convert::leader));
        match node_id {
            Some(_) => self.call::<TransferLeaderTo, _>(request, decode).await,
            None => self.call::<TransferLeader, _>(request, decode).await,
        }
    }
}
