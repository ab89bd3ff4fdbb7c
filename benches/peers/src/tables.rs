//! The results as Markdown tables.

use crate::common::{markdown::format_table, number::number, summary::Summary};
use crate::results::{Failure, Peer, Results, Workload};

/// The rates that are compared: the first is divided by the second.
const RATIOS: [(Peer, Peer); 5] = [
    (Peer::Fencepost, Peer::Etcd),
    (Peer::Fencepost, Peer::Zookeeper),
    (Peer::FencepostCalls, Peer::Zookeeper),
    (Peer::FencepostJson, Peer::FencepostCalls),
    (Peer::FencepostJson, Peer::EtcdJson),
];

/// Returns the workloads whose clients wait for one lock, and those in which each has its own.
fn split_workloads(results: &Results) -> (Vec<Workload>, Vec<Workload>) {
    let workloads = results.workloads().into_iter();
    workloads.partition(|workload| matches!(workload, Workload::OneLock(_)))
}

/// Formats the tables of `docs/benchmarks.md`.
pub fn write(results: &Results) -> String {
    let (one_lock, own_locks) = split_workloads(results);

    let rates = table(results, "locks per second", &own_locks, |peer, workload| {
        let rate = results.summary(peer, workload, |sample| sample.pairs_per_second)?;
        Some(rate.with_range())
    });
    let mut text = [rates, waiting(results, &one_lock)].join("\n");

    if let Some(syncs) = Summary::of(results.disk_syncs_per_second.clone()) {
        text += &format!(
            "\nOn this disk, one writer appends and syncs 4 KiB {} times per second.\n",
            syncs.with_range()
        );
    }
    text
}

/// Formats the ratios, latencies and CPU times, which the documents leave out, and names the machine and the build.
pub fn for_developers(results: &Results) -> String {
    let (_, own_locks) = split_workloads(results);

    let latencies = table(
        results,
        "median / p99 of an acquire, ms",
        &own_locks,
        |peer, workload| {
            let p50 = results.summary(peer, workload, |sample| sample.acquire_p50_ms)?;
            let p99 = results.summary(peer, workload, |sample| sample.acquire_p99_ms)?;
            Some(format!("{} / {}", number(p50.median), number(p99.median)))
        },
    );
    let cpu_times = table(
        results,
        "CPU time per lock: servers / clients, µs",
        &own_locks,
        |peer, workload| {
            let servers =
                results.summary(peer, workload, |sample| sample.server_cpu_us_per_pair)?;
            let clients =
                results.summary(peer, workload, |sample| sample.client_cpu_us_per_pair)?;
            Some(format!(
                "{} / {}",
                number(servers.median),
                number(clients.median)
            ))
        },
    );
    let setup = format!(
        "The machine has {} cores ({}), and the nodes run {}.",
        results.cores, results.processor, results.program
    );
    [ratios(results, &own_locks), latencies, cpu_times, setup].join("\n")
}

fn ratios(results: &Results, workloads: &[Workload]) -> String {
    let rows = RATIOS.map(|(peer, other)| {
        let ratio = |workload: &Workload| {
            results
                .ratio(peer, other, *workload)
                .map(Summary::with_range)
        };
        let name = format!("{} ÷ {}", peer.name(), other.name());
        (name, workloads.iter().map(ratio).collect())
    });
    format_table("ratio of locks per second", workloads, rows)
}

/// How fast a lock passes to the next waiter, and how long a failover takes.
fn waiting(results: &Results, one_lock: &[Workload]) -> String {
    let hand_overs = |workload| format!("hand-overs per second: {workload}");
    let mut columns: Vec<_> = one_lock.iter().map(hand_overs).collect();
    columns.extend(Failure::ALL.map(|failure| format!("{failure}: ms until the next grant")));
    let rows = results.versions.keys().map(|peer| {
        let rate = |workload: &Workload| {
            results.summary(*peer, *workload, |sample| sample.pairs_per_second)
        };
        let failovers = Failure::ALL
            .map(|failure| Summary::of(results.failovers_ms.get(peer)?.get(&failure)?.clone()));
        let cells = one_lock.iter().map(rate).chain(failovers);
        (
            row_name(results, *peer),
            cells.map(|cell| cell.map(Summary::with_range)).collect(),
        )
    });
    format_table("waiting", &columns, rows)
}

/// Formats a table with a row for each system.
fn table(
    results: &Results,
    title: &str,
    columns: &[Workload],
    cell: impl Fn(Peer, Workload) -> Option<String>,
) -> String {
    let rows = results.versions.keys().map(|peer| {
        let cells = columns.iter().map(|column| cell(*peer, *column));
        (row_name(results, *peer), cells.collect())
    });
    format_table(title, columns, rows)
}

fn row_name(results: &Results, peer: Peer) -> String {
    let version = &results.versions[&peer];
    let name = format!("{} {version}", peer.name());
    match peer {
        Peer::EtcdJson => format!("etcd {version}, JSON gateway"),
        Peer::Redis | Peer::Postgres => format!("{name}, one server"),
        _ => name.trim().to_owned(),
    }
}
