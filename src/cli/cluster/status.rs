//! `fencepost cluster status`: shows every member, as the leader sees it and as it sees itself.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fencepost::{Member, NodeStatus};
use serde::Serialize;

use super::super::caller::{Caller, NextStep};
use super::super::duration;
use super::super::exit;
use super::super::status::{cluster_status, quorum_warning, require_quorum};
use super::super::table::{Align, Columns};
use super::super::voters::member_status;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Asks the leader, and then each member. BEHIND is the number of log entries that a node still lacks, or `-` \
if unknown. JSON also has the peer addresses. Exit code 4: the cluster has no quorum.

Examples:
  fencepost cluster status
  fencepost cluster status --output json | jq '.nodes[] | select(.reachable | not)'")]
pub(super) struct Args {}

/// A member as the leader sees it, and its own status if it responded.
struct MemberStatus {
    member: Member,
    own: Result<NodeStatus, String>,
}

pub(super) async fn run(caller: Caller) -> exit::CommandResult {
    let status = cluster_status(&caller).await;
    let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let mut nodes = Vec::new();
    for member in status.members.clone() {
        let own = member_status(&caller, &member).await;
        nodes.push(MemberStatus { member, own });
    }
    let disagreement_index = find_disagreement(&nodes);
    let json = ClusterJson {
        seen_by: &status,
        nodes: nodes.iter().map(NodeJson::new).collect(),
        disagree_at_index: disagreement_index,
    };
    caller.print(&table(&status, &nodes, disagreement_index), &json)?;
    require_quorum(&status)
}

/// Returns the highest index at which two nodes have different states. This must never happen.
fn find_disagreement(nodes: &[MemberStatus]) -> Option<u64> {
    let mut hashes: BTreeMap<u64, &str> = BTreeMap::new();
    let mut highest = None;
    for own in nodes.iter().filter_map(|node| node.own.as_ref().ok()) {
        let hash = hashes.entry(own.applied_index).or_insert(&own.state_hash);
        if *hash != own.state_hash {
            highest = highest.max(Some(own.applied_index));
        }
    }
    highest
}

fn table(status: &NodeStatus, nodes: &[MemberStatus], disagreement_index: Option<u64>) -> String {
    let mut text = match &status.leader {
        Some(leader) => format!(
            "Cluster {}, led by node {} in term {}.\n\n",
            status.cluster_id, leader.node_id, leader.term
        ),
        None => format!("Cluster {}, without a leader.\n\n", status.cluster_id),
    };
    if let Some(warning) = quorum_warning(status) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{warning}\n");
    }
    text.push_str(&format_rows(status, nodes));
    for MemberStatus { member, own } in nodes {
        let problem = match own {
            Err(why) => why.clone(),
            Ok(own) if own.in_touch || own.node_id == status.node_id => continue,
            Ok(own) => {
                let address = &member.peer_address;
                let why = own.why_no_part.as_deref().map(|why| format!(": {why}"));
                format!(
                    "has no contact with a leader, at the peer address {address}{}",
                    why.unwrap_or_default()
                )
            }
        };
        let _ = writeln!(text, "\nNode {} {problem}.", member.node_id);
    }
    if let Some(index) = disagreement_index {
        let _ = writeln!(
            text,
            "\nTHE NODES DISAGREE: two nodes have different states at index {index}.\n\
             Stop using the cluster, keep all data directories, and report this bug."
        );
    }
    text
}

fn format_rows(status: &NodeStatus, nodes: &[MemberStatus]) -> String {
    let header = [
        "NODE", "ROLE", "APPLIED", "BEHIND", "VERSION", "UP", "CLIENTS",
    ];
    let mut rows = vec![header.map(str::to_owned)];
    for MemberStatus { member, own } in nodes {
        // The leader's figure for an unreachable node may be old.
        let behind = member
            .matched_index
            .filter(|_| own.is_ok())
            .map(|matched| status.last_log_index.saturating_sub(matched));
        rows.push([
            member.node_id.to_string(),
            own.as_ref()
                .map_or("unreachable", |own| own.role.as_str())
                .to_owned(),
            own.as_ref()
                .map_or_else(|_| "-".to_owned(), |own| own.applied_index.to_string()),
            behind.map_or_else(|| "-".to_owned(), |behind| behind.to_string()),
            own.as_ref()
                .map_or_else(|_| "-".to_owned(), |own| own.version.clone()),
            own.as_ref()
                .map_or_else(|_| "-".to_owned(), |own| duration::short(own.uptime)),
            member.client_address.clone(),
        ]);
    }
    let (left, right) = (Align::Left, Align::Right);
    let columns = Columns::fit([right, left, right, right, left, left, left], &rows);
    rows.iter().map(|row| columns.row(row) + "\n").collect()
}

#[derive(Serialize)]
struct ClusterJson<'a> {
    seen_by: &'a NodeStatus,
    nodes: Vec<NodeJson<'a>>,
    disagree_at_index: Option<u64>,
}

#[derive(Serialize)]
struct NodeJson<'a> {
    #[serde(flatten)]
    member: &'a Member,
    reachable: bool,
    own: Option<&'a NodeStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl<'a> NodeJson<'a> {
    fn new(node: &'a MemberStatus) -> Self {
        Self {
            member: &node.member,
            reachable: node.own.is_ok(),
            own: node.own.as_ref().ok(),
            error: node.own.as_ref().err().map(String::as_str),
        }
    }
}
