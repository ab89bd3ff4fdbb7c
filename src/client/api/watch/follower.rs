//! Follows the grant of one resource: watches it, or else polls.
//!
//! A watch from the position of a read misses no event, so one read is usually enough. If the watch has lost its history,
//! the follower reads again. While it has no working watch, as at a node's limit of watches, it reads at intervals.

use std::future::pending;
use std::time::Duration;

use fencepost_core::resource::ResourceName;

use super::{EventBatch, Watch, WatchEvent, WatchOptions};
use crate::api::Client;
use crate::base::backoff::RETRY_DELAY;
use crate::base::clock::BootInstant;
use crate::base::cursor::Cursor;
use crate::base::error::{Error, ErrorKind};
use crate::base::outcome::LiveGrant;

/// Follows the grant of one resource. It is public for the `fencepost` command, and is not a stable interface.
#[doc(hidden)]
pub struct Follower {
    client: Client,
    resource: ResourceName,
    watch: Option<Watch>,
    /// When the next read is due. `None` while the watch works.
    read_at: Option<BootInstant>,
    /// The position of the last read, which covers the events up to there.
    read_index: u64,
}

/// What a [`Follower`] has learned. Each update is newer than those before it.
#[doc(hidden)]
#[derive(Debug)]
pub enum Update {
    /// The events of one log entry, including pending revocations.
    Events(Vec<WatchEvent>),
    /// The current grant. Events before it may be missing.
    Read(Option<LiveGrant>),
}

impl Follower {
    /// The time between two reads without a working watch.
    pub const POLL_INTERVAL: Duration = Duration::from_secs(3);

    /// Begins after `start`, or else with a read.
    #[must_use]
    pub fn new(client: &Client, resource: &ResourceName, start: Option<Cursor>) -> Self {
        let mut follower = Self {
            client: client.clone(),
            resource: resource.clone(),
            watch: None,
            read_at: Some(client.now()),
            read_index: 0,
        };
        if let Some(cursor) = start {
            follower.continue_after(cursor);
        }
        follower
    }

    /// Waits for the next update. It is cancel safe.
    ///
    /// # Errors
    ///
    /// If the watch or a read has failed. A further call continues after a pause.
    pub async fn next(&mut self) -> Result<Update, Error> {
        loop {
            let watched = async {
                match &mut self.watch {
                    Some(watch) => watch.next().await,
                    None => pending().await,
                }
            };
            let read = async {
                match self.read_at {
                    Some(at) => self.client.state.clock.sleep_until(at).await,
                    None => pending().await,
                }
                self.client.grant_with_cursor(&self.resource, None).await
            };
            tokio::select! {
                biased;
                Some(result) = watched => {
                    if let Some(events) = self.apply_watch(result)? {
                        return Ok(Update::Events(events));
                    }
                }
                result = read => {
                    let (grant, cursor) = result.inspect_err(|error| self.delay_after(error))?;
                    self.continue_after(cursor);
                    return Ok(Update::Read(grant));
                }
            }
        }
    }

    /// Returns the events that no read has covered.
    fn apply_watch(
        &mut self,
        result: Result<EventBatch, Error>,
    ) -> Result<Option<Vec<WatchEvent>>, Error> {
        match result {
            Ok(EventBatch { cursor, events }) => {
                self.read_at = None;
                Ok((cursor.index > self.read_index && !events.is_empty()).then_some(events))
            }
            Err(error) if error.may_retry() => {
                self.read_at.get_or_insert(self.client.now());
                Err(error)
            }
            Err(error) if matches!(error.kind(), ErrorKind::HistoryLost { .. }) => {
                self.watch = None;
                self.read_in(RETRY_DELAY);
                Ok(None)
            }
            Err(error) => {
                self.watch = None;
                self.delay_after(&error);
                Err(error)
            }
        }
    }

    /// Records that the state at `cursor` is known. An existing watch stays, because it has its backoff.
    fn continue_after(&mut self, cursor: Cursor) {
        self.read_index = cursor.index;
        self.read_in(Self::POLL_INTERVAL);
        let options = WatchOptions::resource(&self.resource).pending_revocations(true);
        self.watch
            .get_or_insert_with(|| self.client.watch(options.after(cursor)));
    }

    fn delay_after(&mut self, error: &Error) {
        self.read_in(match error.may_retry() && self.watch.is_none() {
            true => RETRY_DELAY,
            false => Self::POLL_INTERVAL,
        });
    }

    fn read_in(&mut self, delay: Duration) {
        self.read_at = Some(self.client.now().plus(delay));
    }
}
