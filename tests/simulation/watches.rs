//! Keeps one watch open for a whole run.

use fencepost::Cursor;
use fencepost_proto::v1::ResponseHeader;
use fencepost_testing::{
    checks::RunHistory,
    history::{
        audit::{AuditLine, NodeAudit},
        watches::WatchRecord,
    },
    rng::Rng,
    workload::{library_watcher, watcher::Watcher},
};
use tokio::time::sleep;

use crate::{
    clients::{Clients, node_clients},
    log,
    script::POLL_INTERVAL,
};

/// Watches everything after this response. If the history is lost, a new watch begins at the present state.
pub(crate) async fn follow(mut clients: Clients, mut after: ResponseHeader) -> Vec<WatchRecord> {
    let (nodes, mut records) = (node_clients(&clients.control), Vec::new());
    loop {
        let record = watch(&mut clients, &after).await;
        let is_lost = record.history_lost;
        records.push(record);
        if !is_lost {
            return records;
        }
        after = loop {
            sleep(POLL_INTERVAL).await;
            let status = clients.rng.pick(&nodes).status().await;
            let header = status.ok().and_then(|status| status.header);
            if let Some(header) = header.filter(|it| {
                it.cluster_id == after.cluster_id && it.applied_index >= after.applied_index
            }) {
                break header;
            }
        };
    }
}

/// With or without the library.
async fn watch(clients: &mut Clients, after: &ResponseHeader) -> WatchRecord {
    let (cluster, index, state) = (
        after.cluster_id.clone(),
        after.applied_index,
        clients.state.clone(),
    );
    if clients.rng.percent(50) {
        let cluster = cluster.parse().unwrap();
        return library_watcher::follow(clients.library(), Cursor { cluster, index }, state).await;
    }
    let (nodes, rng) = (node_clients(&clients.control), Rng::new(clients.rng.next()));
    let prefix = clients.rng.pick(&["", "resource-1"]);
    Watcher::new(1, nodes, rng, prefix, (cluster, index))
        .follow(state)
        .await
}

/// No run fills the memory for events. So a node lacks them only if a snapshot has taken it beyond the cursor.
pub(crate) fn judge_lost_histories(history: &RunHistory) {
    let lost: Vec<_> = history
        .watches
        .iter()
        .filter(|watch| watch.history_lost)
        .collect();
    log::count("watches whose history was lost", lost.len() as u64);
    for cursor in lost.into_iter().map(WatchRecord::last_cursor) {
        let has_skipped = |audit: &NodeAudit| {
            let mut lines = audit.lines.iter().filter(|line| line.index > cursor);
            lines.any(AuditLine::is_load)
        };
        if !history.audits.iter().any(has_skipped) {
            log::fail(format!(
                "WATCH: the history after entry {cursor} was reported lost, but all nodes have it"
            ));
        }
    }
}
