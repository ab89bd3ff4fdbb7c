//! A watcher that uses the client library, which moves to another node by itself.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost::{Change, Client, Cursor, ErrorKind, WatchEvent, WatchOptions};
use tokio::time::timeout;

use super::client::RunState;
use crate::history::watches::{ObservedEvent, WatchMessage, WatchRecord};

/// How often it looks for the end of the run. This also tests that a cancelled read loses nothing.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Watches all resources until the last index of the run, whose entry must have an event, or until the requested history
/// is no longer available.
pub async fn follow(client: Client, after: Cursor, state: RunState) -> WatchRecord {
    let mut record = WatchRecord {
        includes_renewals: true,
        includes_pending_revocations: true,
        start_index: after.index,
        ..WatchRecord::default()
    };
    let options = WatchOptions::prefix("").after(after).renewals(true);
    let mut watch = client.watch(options.pending_revocations(true));
    while !(1..=record.last_cursor()).contains(&state.last_index.load(Ordering::Relaxed)) {
        let Ok(next) = timeout(CHECK_INTERVAL, watch.next()).await else {
            continue;
        };
        match next.expect("a watch ends only after an error") {
            Ok(batch) => record.messages.push(WatchMessage {
                cursor: batch.cursor.index,
                events: batch.events.iter().map(to_observed).collect(),
                ..WatchMessage::default()
            }),
            Err(error) if matches!(error.kind(), ErrorKind::HistoryLost { .. }) => {
                record.history_lost = true;
                break;
            }
            Err(error) => assert!(error.may_retry(), "the watch has ended: {error}"),
        }
    }
    record
}

fn to_observed(event: &WatchEvent) -> ObservedEvent {
    let mut observed = ObservedEvent {
        kind: event.change.as_str().into(),
        resource: event.resource.as_str().into(),
        holder: event.holder.as_str().into(),
        token: event.change.token().map_or(0, |token| token.value().get()),
        ..ObservedEvent::default()
    };
    match event.change {
        Change::Granted {
            lease, after_wait, ..
        } => {
            observed.lease_ms = u64::try_from(lease.as_millis()).unwrap();
            observed.after_wait = after_wait;
        }
        Change::Renewed { lease, .. } => observed.lease_ms = lease.as_ms(),
        Change::Queued { position } => observed.position = position,
        Change::LeftQueue { .. } => {
            observed.kind = format!("left: {}", observed.kind.trim_start_matches("place_"))
        }
        _ => {}
    }
    observed
}
