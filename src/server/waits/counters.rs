//! Metrics of the queues.

use std::sync::atomic::{AtomicBool, Ordering};

use fencepost_core::grant::LeftHow;
use fencepost_issuer::{Command, Event};

use crate::telemetry::{Counter, Metrics};

/// Created at 0, so that the first event shows as an increase.
pub(crate) struct QueueCounters {
    /// Only the leader counts, so that the cluster counts every event once.
    is_leader: AtomicBool,
    queued: Counter,
    handed_over: Counter,
    promoted: Counter,
    withdrawn: Counter,
    waited_out: Counter,
    superseded: Counter,
    detached: Counter,
    /// Each node counts its own calls.
    pub(super) recalls: Counter,
}

impl QueueCounters {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let left = |how: LeftHow| metrics.places_left(how.as_str());
        QueueCounters {
            is_leader: AtomicBool::new(false),
            queued: metrics.queued.clone(),
            handed_over: metrics.hand_overs("end"),
            promoted: metrics.hand_overs("promotion"),
            withdrawn: left(LeftHow::Withdrawn),
            waited_out: left(LeftHow::WaitedOut),
            superseded: left(LeftHow::Superseded),
            detached: left(LeftHow::Detached),
            recalls: metrics.recalls.clone(),
        }
    }

    pub(crate) fn set_leader(&self, is_leader: bool) {
        self.is_leader.store(is_leader, Ordering::Relaxed);
    }

    pub(crate) fn record(&self, command: &Command, events: &[Event]) {
        if !self.is_leader.load(Ordering::Relaxed) {
            return;
        }
        for event in events {
            match event {
                Event::Queued { .. } => self.queued.inc(),
                Event::Granted {
                    after_wait: true, ..
                } => match command {
                    Command::Promote(_) => self.promoted.inc(),
                    _ => self.handed_over.inc(),
                },
                Event::Left { how, .. } => self.left(*how).inc(),
                Event::Granted { .. }
                | Event::Renewed { .. }
                | Event::Ended { .. }
                | Event::RevocationPending { .. }
                | Event::FloorRaised { .. }
                | Event::Admitted { .. } => {}
            }
        }
    }

    fn left(&self, how: LeftHow) -> &Counter {
        match how {
            LeftHow::Withdrawn => &self.withdrawn,
            LeftHow::WaitedOut => &self.waited_out,
            LeftHow::Superseded => &self.superseded,
            LeftHow::Detached => &self.detached,
        }
    }
}
