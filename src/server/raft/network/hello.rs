//! Asks a node for its identity. The reply may come from a non-member, so it is validated here.

use std::collections::BTreeMap;

use bytes::Bytes;
use fencepost_core::{
    grant::ClusterId,
    limits::{ISSUER_NAME_CHARS_MAX, NODE_ADDRESS_BYTES_MAX},
};
use fencepost_issuer::{Level, LogId};
use thiserror::Error;
use tonic::Code;

use super::{
    Network,
    connections::Traffic,
    convert::{bytes16, cluster_id},
};
use crate::{
    peer_v1 as wire,
    peer_v1::{ReplaceMode, Standing},
    raft::{
        Bootstrap, NodeRecord, ReplaceSettings,
        identity::{LocalNode, SecretHash},
        liveness::{Absence, decode_absences},
    },
    store::InstanceId,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::raft) struct PeerIntroduction {
    pub(in crate::raft) node_id: u64,
    pub(in crate::raft) instance: InstanceId,
    /// Identifies the process that replied.
    pub(in crate::raft) secret_hash: SecretHash,
    /// `None` if the node is blank.
    pub(in crate::raft) cluster: Option<ClusterId>,
    pub(in crate::raft) issuer: String,
    /// The addresses that it advertises.
    pub(in crate::raft) peer_address: String,
    pub(in crate::raft) client_address: String,
    /// The nodes with which it forms a cluster by itself. Empty if it waits for a cluster or an operator.
    pub(in crate::raft) founders: BTreeMap<u64, String>,
    /// The nodes with which an operator may form a cluster. Empty if it belongs to one, or has seen one.
    pub(in crate::raft) initial_members: BTreeMap<u64, String>,
    pub(in crate::raft) replace_mode: ReplaceMode,
    /// The highest level whose commands it can apply.
    pub(in crate::raft) level_max: Level,
    /// What its membership says about this node.
    pub(in crate::raft) standing: Standing,
    /// The last committed entry that this node is known to have acknowledged.
    pub(in crate::raft) last_acknowledged: Option<LogId>,
    /// The address that its membership has for this node's id. Empty if no member has this id.
    pub(in crate::raft) member_address: String,
    /// Only if this node is blank and may replace a member.
    pub(in crate::raft) member_list: Option<MemberList>,
    /// The members whose heartbeats reach it, by their data directories.
    pub(in crate::raft) absences: BTreeMap<InstanceId, Absence>,
}

impl PeerIntroduction {
    /// Whether it has the data directory of this member.
    pub(in crate::raft) fn is_member(&self, id: u64, record: &NodeRecord) -> bool {
        (self.node_id, self.instance) == (id, record.instance)
    }
}

/// Who answered, by peer address.
pub(in crate::raft) type Answers = BTreeMap<String, PeerIntroduction>;

/// The members of a cluster, as one of them knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::raft) struct MemberList {
    /// Their peer addresses, by id.
    pub(in crate::raft) members: BTreeMap<u64, String>,
    /// Former members count, too.
    pub(in crate::raft) highest_node_id: u64,
    /// The id under which this node's data directory is a member.
    pub(in crate::raft) caller_node_id: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(in crate::raft) enum HelloError {
    #[error("no node answers at {address}: {why}")]
    NoAnswer { address: String, why: String },
    #[error("the server at {address} is not a fencepost node of this version: {why}")]
    NotANode { address: String, why: &'static str },
    #[error(
        "{address} is not the peer port of a fencepost node; the defaults are 7100 (clients), 7200 (peers) and \
         7300 (HTTP)"
    )]
    WrongPort { address: String },
}

impl Network {
    pub(in crate::raft) async fn hello(
        &self,
        address: &str,
    ) -> Result<PeerIntroduction, HelloError> {
        self.hello_on(address, Traffic::Control).await
    }

    /// Like [`Self::hello`], on a new connection. It reaches the node to which the name in `address` leads now.
    pub(in crate::raft) async fn hello_anew(
        &self,
        address: &str,
    ) -> Result<PeerIntroduction, HelloError> {
        self.hello_on(address, Traffic::LinkTest).await
    }

    async fn hello_on(
        &self,
        address: &str,
        traffic: Traffic,
    ) -> Result<PeerIntroduction, HelloError> {
        let (local, connections) = (&self.local, &self.connections);
        let no_answer = |why: String| HelloError::NoAnswer {
            address: address.to_owned(),
            why,
        };
        let client = connections.client(address, traffic);
        let mut client = client.map_err(|bad| no_answer(bad.to_string()))?;
        let request = wire::HelloRequest {
            introduction: Some(introduction(local)),
        };
        let limit = local.timing().hello_timeout();
        let reply = tokio::time::timeout(limit, client.hello(request)).await;
        let reply = reply.map_err(|_| {
            let dns = fencepost_dial::dns_problem(address);
            no_answer(dns.unwrap_or_else(|| "no answer in time".to_owned()))
        })?;
        // A failure on a new connection says nothing about the open ones.
        if let (Err(status), Traffic::Control) = (&reply, traffic) {
            connections.check_receiver(address, status);
        }
        let reply = reply.map_err(|status| match status.code() {
            // Another gRPC server listens there, such as another port of a node.
            Code::Unimplemented => HelloError::WrongPort {
                address: address.to_owned(),
            },
            // The HTTP/2 error INADEQUATE_SECURITY.
            Code::PermissionDenied => no_answer(
                "it requires TLS: set tls-cert, tls-key and tls-ca on all nodes, or on none"
                    .to_owned(),
            ),
            code if status.message().is_empty() => no_answer(code.description().to_owned()),
            _ => no_answer(status.message().to_owned()),
        })?;
        validate_reply(reply.into_inner()).map_err(|why| HelloError::NotANode {
            address: address.to_owned(),
            why,
        })
    }
}

/// This node's part of a Hello call, as sender and as receiver.
pub(in crate::raft) fn introduction(local: &LocalNode) -> wire::Introduction {
    let founders = match &local.config().bootstrap {
        Bootstrap::Join(_) => Vec::new(),
        Bootstrap::Form(_) if local.has_seen_cluster() => Vec::new(),
        Bootstrap::Form(list) => encode_peers(list.nodes()),
    };
    let replace_mode = local.replace().map(ReplaceSettings::mode);
    wire::Introduction {
        replace_mode: replace_mode.unwrap_or_default().into(),
        level_max: local.config().level_max.get(),
        protocol: wire::Protocol::Protocol2.into(),
        node_id: local.node_id(),
        instance: Bytes::copy_from_slice(&local.instance().to_bytes()),
        cluster_id: local
            .cluster()
            .map(|cluster| Bytes::copy_from_slice(&cluster.get().to_be_bytes()))
            .unwrap_or_default(),
        issuer: local.config().issuer.to_string(),
        peer_address: local.config().peer_address.clone(),
        client_address: local.config().client_address.clone(),
        founders,
        secret_hash: Bytes::copy_from_slice(&local.secret_hash()),
    }
}

fn validate_reply(reply: wire::HelloReply) -> Result<PeerIntroduction, &'static str> {
    let standing = reply.standing();
    let peer = reply.introduction.ok_or("it did not introduce itself")?;
    if peer.protocol() != wire::Protocol::Protocol2 {
        return Err("it speaks another version of the peer protocol");
    }
    let cluster = match peer.cluster_id.len() {
        0 => None,
        _ => Some(cluster_id(&peer.cluster_id).ok_or("its cluster id is invalid")?),
    };
    if peer.issuer.chars().count() > ISSUER_NAME_CHARS_MAX {
        return Err("its issuer name is too long");
    }
    let members = reply.member_list.iter().flat_map(|list| &list.members);
    let listed = peer.founders.iter().chain(members);
    let listed = listed.chain(&reply.initial_members);
    let listed = listed.map(|node| &node.peer_address);
    let addresses = [
        &peer.peer_address,
        &peer.client_address,
        &reply.member_address,
    ];
    if !listed.chain(addresses).all(|one| is_valid_address(one)) {
        return Err("one of its addresses is too long, or contains spaces or control characters");
    }
    Ok(PeerIntroduction {
        node_id: peer.node_id,
        instance: bytes16(&peer.instance)
            .map(InstanceId::from_bytes)
            .ok_or("its instance id is invalid")?,
        secret_hash: peer.secret_hash[..]
            .try_into()
            .map_err(|_| "its secret hash does not have 32 bytes")?,
        cluster,
        replace_mode: peer.replace_mode(),
        level_max: Level::new(peer.level_max),
        issuer: peer.issuer,
        peer_address: peer.peer_address,
        client_address: peer.client_address,
        founders: by_id(peer.founders),
        initial_members: by_id(reply.initial_members),
        standing,
        last_acknowledged: reply.held.map(|held| LogId::new(held.term, held.index)),
        absences: decode_absences(&reply.absences).ok_or("a member's instance id is invalid")?,
        member_address: reply.member_address,
        member_list: reply.member_list.map(|list| MemberList {
            members: by_id(list.members),
            highest_node_id: list.highest_node_id,
            caller_node_id: Some(list.caller_node_id).filter(|id| *id != 0),
        }),
    })
}

pub(in crate::raft) fn encode_peers(nodes: &BTreeMap<u64, String>) -> Vec<wire::PeerAddress> {
    let encode = |(id, address): (&u64, &String)| wire::PeerAddress {
        node_id: *id,
        peer_address: address.clone(),
    };
    nodes.iter().map(encode).collect()
}

fn by_id(nodes: Vec<wire::PeerAddress>) -> BTreeMap<u64, String> {
    let nodes = nodes.into_iter();
    nodes
        .map(|node| (node.node_id, node.peer_address))
        .collect()
}

/// Whether a text can be stored as a node's address. It is empty for a node without one.
pub(in crate::raft) fn is_valid_address(text: &str) -> bool {
    text.len() <= NODE_ADDRESS_BYTES_MAX
        && !text.contains(|c: char| c.is_whitespace() || c.is_control())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn reply() -> wire::HelloReply {
        wire::HelloReply {
            introduction: Some(wire::Introduction {
                protocol: wire::Protocol::Protocol2.into(),
                node_id: 4,
                instance: Bytes::from_static(&[1; 16]),
                issuer: "orders".into(),
                client_address: "10.0.0.4:7100".into(),
                secret_hash: Bytes::from_static(&[2; 32]),
                ..wire::Introduction::default()
            }),
            ..wire::HelloReply::default()
        }
    }

    #[test]
    fn an_invalid_reply_is_refused_with_the_reason() {
        assert_eq!(validate_reply(reply()).map(|peer| peer.node_id), Ok(4));
        type Mutation = fn(&mut wire::Introduction);
        let changes: [(Mutation, &str); 6] = [
            (|peer| peer.protocol = 1, "version"),
            (|peer| peer.instance.truncate(15), "instance"),
            (|peer| peer.cluster_id = Bytes::from_static(&[1]), "cluster"),
            (|peer| peer.secret_hash.truncate(1), "hash"),
            (|peer| peer.issuer = "x".repeat(100_000), "issuer"),
            (|peer| peer.client_address = "x".repeat(100_000), "address"),
        ];
        for (change, part) in changes {
            let mut reply = reply();
            change(reply.introduction.as_mut().unwrap());
            let refused = validate_reply(reply).unwrap_err();
            assert!(refused.contains(part), "`{part}` is in: {refused}");
        }
    }
}
