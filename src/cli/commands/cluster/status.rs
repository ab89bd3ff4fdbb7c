//! `fencepost cluster status`: shows every member, as the leader sees it and as it sees itself.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fencepost::{Member, NodeStatus};
use serde::Serialize;

use super::{finalize, quotas, security};
use crate::output::OutputFormat;
use crate::output::console;
use crate::output::exit::{self, Failure, REFUSED};
use crate::output::table::{Align, Columns};
use crate::session::caller::{Caller, NextStep};
use crate::session::health::{self, Condition, Health, MemberHealth};
use crate::session::quorum::{quorum_warning, require_quorum};
use crate::text::duration;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Asks the leader and each member, and says how many more nodes the cluster can lose. BEHIND is the number of log \
entries that a node still lacks, or `-` if unknown. JSON also has the peer addresses. Exit code 4: the cluster has no \
quorum.

It names each fault with its remedy, such as a full disk. Warnings on standard error, about limits, load, clocks, \
certificates and access files, never affect the exit code.

Examples:
  fencepost cluster status
  fencepost cluster status --strict >/dev/null || echo needs attention
  fencepost cluster status --output json | jq '.nodes[] | select(.condition != \"ready\")'")]
pub(super) struct Args {
    /// Exit with code 3 if a member is not ready or has a fault, if the states of two nodes differ, or if --dir or its app.env belongs to another cluster
    #[arg(long)]
    pub(super) strict: bool,
}

pub(super) async fn run(
    args: Args,
    caller: Caller,
    access_file_hash: Option<Result<u64, String>>,
) -> exit::CommandResult {
    let health = health::check(&caller.client).await;
    let health = health.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let disagreement_index = find_disagreement(&health.members);
    let mut warnings = security::warnings(&health.statuses, access_file_hash);
    warnings.extend(health.members.iter().flat_map(MemberHealth::warnings));
    warnings.extend(quotas::warnings(&caller.client, &health).await);
    let json = ClusterJson {
        seen_by: &health.view,
        nodes: health.members.iter().map(NodeJson::new).collect(),
        disagree_at_index: disagreement_index,
        failures_survived: health.failures_survived(),
        finalize_due: finalize::is_due(&health),
        problems: health.problems().collect(),
        warnings: &warnings,
    };
    caller.print(&table(&health, disagreement_index), &json)?;
    if caller.output == OutputFormat::Json {
        warnings.extend(quorum_warning(&health.view));
    }
    console::warn(warnings)?;
    require_quorum(&health.view)?;
    let is_faulty = |node: &MemberHealth| node.problems().next().is_some();
    let has_problem = health.members.iter().any(is_faulty) || disagreement_index.is_some();
    match args.strict && has_problem {
        true => Err(Failure::silent(REFUSED)),
        false => Ok(()),
    }
}

/// Returns the highest index at which two nodes have different states. This must never happen.
fn find_disagreement(nodes: &[MemberHealth]) -> Option<u64> {
    let mut hashes: BTreeMap<u64, &str> = BTreeMap::new();
    let mut highest = None;
    for own in nodes.iter().filter_map(|node| node.own().ok()) {
        let hash = hashes.entry(own.applied_index).or_insert(&own.state_hash);
        if *hash != own.state_hash {
            highest = highest.max(Some(own.applied_index));
        }
    }
    highest
}

fn table(health: &Health, disagreement_index: Option<u64>) -> String {
    let status = &health.view;
    let mut text = match &status.leader {
        Some(leader) => format!(
            "Cluster {}, led by node {} in term {}.\n{health}\n\n",
            status.cluster_id, leader.node_id, leader.term
        ),
        None => format!(
            "Cluster {}, without a leader.\n{health}\n\n",
            status.cluster_id
        ),
    };
    if let Some(warning) = quorum_warning(status) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{warning}\n");
    }
    text.push_str(&format_rows(&health.members));
    for (id, _) in health.statuses.iter().filter(|(_, own)| own.avoids_leading) {
        let _ = writeln!(
            text,
            "\nNode {id} has avoid_leading: it leads only while no other node can."
        );
    }
    let voters = health.voters().count();
    if voters > 0 && voters.is_multiple_of(2) {
        let command = match voters < health.members.len() {
            true => "promote",
            false => "add-node",
        };
        let _ = writeln!(
            text,
            "\nWith one more voter, the cluster would survive one more failure: see `fencepost cluster {command} --help`."
        );
    }
    if finalize::is_due(health) {
        text += "\nAll nodes are upgraded. To enable the new features, run `fencepost cluster finalize`.\n\
                 After that, you cannot downgrade.\n";
    }
    for problem in health.problems() {
        let _ = writeln!(text, "\n{problem}");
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

fn format_rows(nodes: &[MemberHealth]) -> String {
    let header = [
        "NODE", "ROLE", "APPLIED", "BEHIND", "VERSION", "UP", "CLIENTS",
    ];
    let mut rows = vec![header.map(str::to_owned)];
    for node in nodes {
        let (member, own) = (&node.member, node.own());
        rows.push([
            member.node_id.to_string(),
            own.map_or("unreachable", |own| own.role.as_str())
                .to_owned(),
            own.map_or_else(|_| "-".to_owned(), |own| own.applied_index.to_string()),
            node.lag
                .map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
            own.map_or_else(|_| "-".to_owned(), |own| own.version.clone()),
            own.map_or_else(|_| "-".to_owned(), |own| duration::short(own.uptime)),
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
    failures_survived: Option<usize>,
    finalize_due: bool,
    problems: Vec<String>,
    warnings: &'a [String],
}

#[derive(Serialize)]
struct NodeJson<'a> {
    #[serde(flatten)]
    member: &'a Member,
    reachable: bool,
    condition: Condition,
    lag: Option<u64>,
    avoid_leading: Option<bool>,
    own: Option<&'a NodeStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl<'a> NodeJson<'a> {
    fn new(node: &'a MemberHealth) -> Self {
        let own = node.own().ok();
        Self {
            member: &node.member,
            reachable: own.is_some(),
            condition: node.condition,
            lag: node.lag,
            avoid_leading: own.map(|own| own.avoids_leading),
            own,
            error: node.own().err(),
        }
    }
}
