//! Log entries and snapshot headers, as nodes store and send them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fencepost_issuer::LogId;

use crate::Parser;
use crate::memory::{limit, within};
use crate::store::InstanceId;
use encoding::{SnapshotHeader, check_payload, command_prefix, decode_payload, encode_payload};
use types::{EntryPayload, RaftMembership, StoredMembership, to_raft_log_id};

#[allow(dead_code, reason = "only the parsers are called")]
#[rustfmt::skip]
#[path = "../../src/server/raft/adapter/encoding/mod.rs"]
mod encoding;

/// The types that `encoding` expects, without the runtime that the server's definitions need.
mod types {
    use fencepost_issuer::LogId;
    use openraft::{impls::leader_id_std::LeaderId, vote::RaftLeaderId};

    use super::NodeRecord;

    type Leader = <LeaderId<u64, u64> as RaftLeaderId>::Committed;
    pub(super) type EntryPayload = openraft::EntryPayload<Proposal, RaftMembership>;
    pub(super) type RaftMembership = openraft::Membership<u64, NodeRecord>;
    pub(super) type StoredMembership = openraft::StoredMembership<Leader, RaftMembership>;
    pub(super) type SnapshotMeta = openraft::SnapshotMeta<Leader, RaftMembership>;

    #[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
    #[error("a command")]
    pub(super) struct Proposal(pub(super) bytes::Bytes);

    pub(super) fn to_log_id(id: openraft::LogId<Leader>) -> LogId {
        LogId::new(id.leader_id.term, id.index)
    }

    pub(super) fn to_raft_log_id(id: LogId) -> openraft::LogId<Leader> {
        openraft::LogId::new(id.term.into(), id.index)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct NodeRecord {
    instance: InstanceId,
    peer_address: String,
    client_address: String,
}

pub(crate) const ENTRY: Parser = Parser {
    name: "log entry",
    check: check_entry,
    samples: entries,
};

pub(crate) const SNAPSHOT_HEADER: Parser = Parser {
    name: "snapshot header",
    check: check_snapshot_header,
    samples: snapshot_headers,
};

/// The first node of the B-tree of members has room for eleven.
const MEMBERS_BYTES: usize = 1024;

fn check_entry(input: &[u8]) -> bool {
    let parse = || {
        let payload = decode_payload(Bytes::copy_from_slice(input))?;
        check_payload(&payload).map(|()| payload)
    };
    let Ok(payload) = within(MEMBERS_BYTES + limit(24, input), parse) else {
        return false;
    };
    assert_eq!(decode_payload(encode_payload(&payload)), Ok(payload));
    true
}

fn check_snapshot_header(input: &[u8]) -> bool {
    let parse = || SnapshotHeader::decode(Bytes::copy_from_slice(input));
    let Ok(header) = within(MEMBERS_BYTES + limit(24, input), parse) else {
        return false;
    };
    assert_eq!(
        SnapshotHeader::decode(header.encode()).as_ref(),
        Ok(&header)
    );
    header.check(4, Some(LogId::new(3, 7))).is_ok()
}

/// Returns a joint configuration, from voter 1 to voters 1 and 2, with the learner 3.
fn membership() -> RaftMembership {
    let node = |id: u64| NodeRecord {
        instance: InstanceId::new(id.into()),
        peer_address: format!("node-{id}:7101"),
        client_address: format!("node-{id}:7100"),
    };
    let nodes: BTreeMap<_, _> = (1..=3).map(|id| (id, node(id))).collect();
    RaftMembership::new(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], nodes).unwrap()
}

fn entries() -> Vec<Vec<u8>> {
    let command = crate::issuer::golden("command acquire").remove(0);
    vec![
        encode_payload(&EntryPayload::Blank).to_vec(),
        encode_payload(&EntryPayload::Membership(membership())).to_vec(),
        [&command_prefix(0)[..], &command].concat(),
    ]
}

fn snapshot_headers() -> Vec<Vec<u8>> {
    let header = SnapshotHeader {
        last: Some(LogId::new(4, 9)),
        membership: StoredMembership::new(Some(to_raft_log_id(LogId::new(3, 5))), membership()),
    };
    vec![header.encode().to_vec()]
}
