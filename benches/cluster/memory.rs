//! Measures the memory of each node with 100,000 live leases, and during a million acquire/release pairs.

use fencepost_proto::v1::ReleaseRequest;
use fencepost_testing::nodes::{Cluster, client::NodeClient, observe::HOLDER};
use tokio::task::JoinSet;

const LEASES: u64 = 100_000;
const PAIRS: u64 = 1_000_000;
const ROUNDS: u64 = 10;
const CLIENTS: usize = 128;
const DEADLINE: std::time::Duration = std::time::Duration::from_secs(10);
const HOUR_MS: u64 = 3_600_000;

pub(crate) async fn measure() {
    let mut cluster = cluster_without_audit_logs().await;
    println!("memory: resident MiB of nodes 1, 2 and 3");
    println!(
        "  ready, nothing held          {}",
        resident_memory(&mut cluster)
    );
    run_operations(&cluster, LEASES, Work::Hold).await;
    cluster.wait_until_caught_up().await;
    println!(
        "  {LEASES} live leases          {}",
        resident_memory(&mut cluster)
    );
    drop(cluster);

    let mut cluster = cluster_without_audit_logs().await;
    for round in 1..=ROUNDS {
        run_operations(&cluster, PAIRS / ROUNDS, Work::Pair).await;
        let pairs = PAIRS / ROUNDS * round;
        println!(
            "  after {pairs:8} pairs         {}",
            resident_memory(&mut cluster)
        );
    }
}

/// Starts three nodes without audit logs, which would need more disk space than everything else here.
async fn cluster_without_audit_logs() -> Cluster {
    let mut cluster = Cluster::on_disk(3).await;
    for node in cluster.initial_members() {
        let mut arguments = cluster.initial_member_args(node);
        let audit = arguments
            .iter()
            .position(|argument| argument == "--audit-log");
        arguments.drain(audit.unwrap()..audit.unwrap() + 2);
        cluster.start_with(node, &arguments);
    }
    cluster.wait_until_ready().await;
    cluster
}

fn resident_memory(cluster: &mut Cluster) -> String {
    let of = |node| format!("{:4}", cluster.process(node).status("VmRSS") / 1024);
    [1, 2, 3].map(of).join(" ")
}

#[derive(Clone, Copy)]
enum Work {
    /// Acquire and keep the lease.
    Hold,
    /// Acquire and release.
    Pair,
}

/// Runs `count` operations, spread over the clients. All clients call the leader.
async fn run_operations(cluster: &Cluster, count: u64, work: Work) {
    let leader = cluster.wait_for_leader().await;
    let calls = NodeClient::new(cluster.layout.client_address(leader), DEADLINE);
    let mut clients = JoinSet::new();
    for first in (0..count).take(CLIENTS) {
        let calls = calls.clone();
        clients.spawn(async move {
            for number in (first..count).step_by(CLIENTS) {
                run_operation(&calls, number, work).await;
            }
        });
    }
    while let Some(client) = clients.join_next().await {
        client.unwrap();
    }
}

async fn run_operation(calls: &NodeClient, number: u64, work: Work) {
    let resource = format!("tenant-{}/resource-{number:08}", number % 100);
    let token = calls.try_grant(&resource, HOUR_MS).await;
    let token = token.expect("no other client uses the resource");
    if let Work::Pair = work {
        let message = ReleaseRequest {
            resource,
            holder: HOLDER.into(),
            token,
        };
        calls.release(message).await.unwrap();
    }
}
