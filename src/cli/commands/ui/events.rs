//! Follows the events of a prefix while a page asks for them.
//!
//! A node sends a watch one message for each log entry, so a watch of a busy cluster takes a good part of its CPU time.
//! The page therefore gets every event only up to a rate that people can follow. Beyond it, the watch is closed for a
//! while, and the page shows the gap.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost::{Client, Cursor, Error, ErrorKind, EventBatch, WatchOptions};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::reading::now;
use super::shared_reads::Slot;

/// The length of the list on the page.
const EVENTS_MAX: usize = 100;

/// The events per second that are read without gaps.
const RATE_MAX: u32 = 50;

/// A burst is read completely if its events would take no longer than this at [`RATE_MAX`].
const BURST: Duration = Duration::from_secs(10);

/// How long the watch stays closed after too many events.
const GAP: Duration = Duration::from_secs(2);

/// How many log entries the list looks back when it starts. The first number is used whose events the node still has,
/// and which are not more than a burst.
const BACKLOGS: [u64; 3] = [4096, 256, 16];

const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);

/// The watch ends if no page has asked for this long.
const UNUSED_AFTER: Duration = Duration::from_secs(4);

/// Updates the reading of `slot` until no page asks for it any more.
pub(super) async fn follow(client: &Client, prefix: &str, slot: &Slot) -> Result<(), Error> {
    let feed = Mutex::new(None);
    let publish = async {
        while slot.is_asked_within(UNUSED_AFTER) {
            sleep(PUBLISH_INTERVAL).await;
            if let Some(data) = lock(&feed).as_ref().map(|feed| feed.to_json(now())) {
                slot.reading.send_modify(|reading| reading.set(data, now()));
            }
        }
    };
    tokio::select! {
        result = read(client, WatchOptions::prefix(prefix).pending_revocations(true), &feed) => result,
        () = publish => Ok(()),
    }
}

fn lock(feed: &Mutex<Option<Feed>>) -> MutexGuard<'_, Option<Feed>> {
    feed.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn read(
    client: &Client,
    from_now: WatchOptions,
    feed: &Mutex<Option<Feed>>,
) -> Result<(), Error> {
    let first = client.watch(from_now.clone()).next().await;
    let Some(EventBatch { cursor: start, .. }) = first.transpose()? else {
        return Ok(());
    };
    for backlog in BACKLOGS {
        *lock(feed) = None;
        let index = start.index.saturating_sub(backlog);
        let options = from_now.clone().after(Cursor { index, ..start });
        match read_until_too_many(client, options, feed).await {
            Ok(reached) if reached > start.index => break,
            Err(error) if !matches!(error.kind(), ErrorKind::HistoryLost { .. }) => {
                return Err(error);
            }
            Ok(_) | Err(_) => {}
        }
    }
    loop {
        let is_paused = lock(feed).as_mut().map(|feed| feed.skip(now())).is_some();
        if is_paused {
            sleep(GAP).await;
        }
        read_until_too_many(client, from_now.clone(), feed).await?;
    }
}

/// Returns the log index at which the events became too many. The watch is closed then.
async fn read_until_too_many(
    client: &Client,
    options: WatchOptions,
    feed: &Mutex<Option<Feed>>,
) -> Result<u64, Error> {
    let mut watch = client.watch(options);
    loop {
        let batch = watch.next().await.expect("a watch ends with an error")?;
        let mut feed = lock(feed);
        let feed = feed.get_or_insert_with(|| Feed::new(now()));
        if !feed.push(&batch, now()) {
            return Ok(batch.cursor.index);
        }
    }
}

/// The latest events, and their rate.
struct Feed {
    /// The newest first.
    events: VecDeque<Value>,
    /// When the events so far would have been read at [`RATE_MAX`].
    busy_until: Instant,
    skipped_at: Option<Instant>,
    is_after_gap: bool,
}

impl Feed {
    fn new(now: Instant) -> Self {
        Self {
            events: VecDeque::new(),
            busy_until: now,
            skipped_at: None,
            is_after_gap: false,
        }
    }

    /// Returns whether the rate allows more events.
    fn push(&mut self, batch: &EventBatch, now: Instant) -> bool {
        for (position, event) in batch.events.iter().enumerate() {
            self.events.truncate(EVENTS_MAX - 1);
            self.events.push_front(json!({
                "id": format!("{}.{position}", batch.cursor.index),
                "kind": event.change.as_str(),
                "resource": event.resource.as_str(),
                "holder": event.holder.as_str(),
                "token": event.change.token().map(|token| token.to_string()),
                "at_unix_ms": event.at_unix_ms,
                "follows_gap": std::mem::take(&mut self.is_after_gap),
            }));
            self.busy_until = self.busy_until.max(now) + Duration::from_secs(1) / RATE_MAX;
        }
        self.busy_until <= now + BURST
    }

    fn skip(&mut self, now: Instant) {
        // One log entry can have many events. They must not shorten the next sample.
        self.busy_until = self.busy_until.min(now + BURST);
        self.skipped_at = Some(now);
        self.is_after_gap = true;
    }

    fn to_json(&self, now: Instant) -> Value {
        json!({
            "events": self.events,
            "ends_with_gap": self.is_after_gap,
            "is_sampled": self.skipped_at.is_some_and(|at| now < at + BURST),
            "rate_max": RATE_MAX,
        })
    }
}
