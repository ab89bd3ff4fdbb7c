//! Limits the bytes in flight to a peer, so that heartbeats do not queue behind log entries and snapshots.
//!
//! Data sent faster than the link carries it waits in queues on the way. The window therefore starts small, and grows
//! only while replies come quickly.
//!
//! A slow disk delays replies too, but a smaller window does not help there. To tell the two apart, the sender
//! now and then sends a message when nothing else is in flight. The round trip of that message is the latency
//! of link and disk; what other messages take beyond it is queueing delay.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{sync::Notify, time::Instant};

use crate::raft::{adapter::APPEND_BYTES_MAX, identity::LocalNode};

/// The smallest message size requested: about the largest command, and half a second at 64 kbit/s.
const MESSAGE_BYTES_MIN: usize = 4 << 10;

/// Messages in a full window, so that the link stays busy while replies are on their way.
const MESSAGES_PER_WINDOW: usize = 4;

const WINDOW_MIN: usize = 2 * MESSAGE_BYTES_MIN;
const WINDOW_INITIAL: usize = 8 * MESSAGE_BYTES_MIN;

/// The largest window. It is as large as the receiver's flow control accepts, so it does not slow down a fast
/// link.
const WINDOW_MAX: usize = 8 << 20;

/// The longest queueing delay: one heartbeat interval.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(50);

const BASE_LATENCY_AGE_MAX: Duration = Duration::from_secs(2);

/// The flow control of one call, shared by its sending and its receiving side.
pub(super) struct FlowControl {
    window: Mutex<SendWindow>,
    replied: Notify,
    local: Arc<LocalNode>,
    started_at: Instant,
}

impl FlowControl {
    pub(super) fn new(local: Arc<LocalNode>) -> Self {
        Self {
            window: Mutex::default(),
            replied: Notify::new(),
            started_at: local.now(),
            local,
        }
    }

    fn now(&self) -> Duration {
        self.local.now().saturating_duration_since(self.started_at)
    }

    fn window(&self) -> MutexGuard<'_, SendWindow> {
        self.window.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the window allows another message. Returns the most bytes that it should have.
    pub(super) async fn wait_for_window(&self) -> usize {
        loop {
            let next = self.window().next_message_bytes();
            match next {
                Some(bytes) => return bytes,
                None => self.replied.notified().await,
            }
        }
    }

    pub(super) fn on_sent(&self, bytes: usize) {
        self.window().on_sent(bytes, self.now());
    }

    /// Records the reply to the oldest message in flight. Returns how long it took.
    pub(super) fn on_reply(&self) -> Option<Duration> {
        let latency = self.window().on_reply(self.now());
        self.replied.notify_one();
        latency
    }

    pub(super) fn has_in_flight(&self) -> bool {
        !self.window().in_flight.is_empty()
    }
}

/// The messages in flight to one peer, and how many bytes they may have. Times are since the start of the call.
struct SendWindow {
    size: usize,
    in_flight: VecDeque<SentMessage>,
    in_flight_bytes: usize,
    /// The round trip of the last message that was alone in flight, and when its reply came.
    base_latency: Duration,
    base_latency_measured_at: Duration,
    /// Nothing is sent until nothing is in flight, so that the next message measures the base latency.
    is_draining: bool,
    shrunk_at: Duration,
}

struct SentMessage {
    sent_at: Duration,
    bytes: usize,
    is_alone: bool,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            size: WINDOW_INITIAL,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            base_latency: Duration::ZERO,
            base_latency_measured_at: Duration::ZERO,
            is_draining: false,
            shrunk_at: Duration::ZERO,
        }
    }
}

impl SendWindow {
    /// Returns the maximum size of the next message in bytes; `None` if the window is full.
    fn next_message_bytes(&self) -> Option<usize> {
        if self.in_flight.is_empty() {
            return Some(MESSAGE_BYTES_MIN);
        }
        let is_open = self.in_flight_bytes < self.size && !self.is_draining;
        is_open
            .then(|| (self.size / MESSAGES_PER_WINDOW).clamp(MESSAGE_BYTES_MIN, APPEND_BYTES_MAX))
    }

    fn on_sent(&mut self, bytes: usize, now: Duration) {
        let is_alone = self.in_flight.is_empty();
        self.in_flight.push_back(SentMessage {
            sent_at: now,
            bytes,
            is_alone,
        });
        self.in_flight_bytes += bytes;
        self.is_draining = false;
    }

    fn on_reply(&mut self, now: Duration) -> Option<Duration> {
        let message = self.in_flight.pop_front()?;
        let is_half_full = 2 * self.in_flight_bytes > self.size;
        self.in_flight_bytes -= message.bytes;
        let latency = now.saturating_sub(message.sent_at);
        if message.is_alone {
            self.base_latency = latency;
            self.base_latency_measured_at = now;
        }
        let latency_max = 2 * self.base_latency + QUEUE_DELAY_MAX;
        if latency <= latency_max {
            if is_half_full {
                self.size = (self.size + message.bytes / 2).min(WINDOW_MAX);
            }
        } else if now.saturating_sub(self.base_latency_measured_at) > BASE_LATENCY_AGE_MAX {
            self.is_draining = true;
        } else if message.sent_at >= self.shrunk_at {
            // Once per round trip: later messages in flight were sent before the window shrank.
            self.size = (self.size / 4 * 3).max(WINDOW_MIN);
            self.shrunk_at = now;
        }
        Some(latency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link with a disk behind it. Times are in milliseconds.
    struct Path {
        /// Bytes per millisecond.
        rate: f64,
        /// Round trip without any queue.
        latency: f64,
        /// Duration of one sync, which covers everything that arrived before it starts.
        sync: f64,
    }

    #[derive(Debug)]
    struct Measurement {
        /// Bytes per millisecond.
        rate: f64,
        /// The longest queueing delay of the link in the second half.
        queue_delay: f64,
    }

    fn send_for_a_minute(path: &Path) -> Measurement {
        let at = |ms: f64| Duration::from_secs_f64(ms / 1_000.0);
        let mut window = SendWindow::default();
        // When the link is free again; when the current sync starts and ends; when each reply arrives.
        let (mut link, mut disk) = (0.0_f64, (0.0_f64, 0.0_f64));
        let mut replies = VecDeque::new();
        let (mut now, mut bytes, mut queue_delay) = (0.0_f64, 0.0, 0.0_f64);
        while now < 60_000.0 {
            if let Some(size) = window.next_message_bytes() {
                window.on_sent(size, at(now));
                bytes += size as f64;
                if now > 30_000.0 {
                    queue_delay = queue_delay.max(link - now);
                }
                link = link.max(now) + size as f64 / path.rate;
                let arrival = link + path.latency / 2.0;
                // The message joins the next sync if that has not started, or else starts one.
                if arrival > disk.0 {
                    let start = disk.1.max(arrival);
                    disk = (start, start + path.sync);
                }
                replies.push_back(disk.1 + path.latency / 2.0);
                continue;
            }
            now = replies.pop_front().expect("a message is in flight");
            window.on_reply(at(now));
        }
        Measurement {
            rate: bytes / now,
            queue_delay,
        }
    }

    #[test]
    fn a_slow_link_is_busy_and_has_a_short_queue() {
        for rate in [16.0, 125.0, 500.0, 1_250.0] {
            for latency in [1.0, 30.0] {
                let path = Path {
                    rate,
                    latency,
                    sync: 5.0,
                };
                let measured = send_for_a_minute(&path);
                assert!(
                    measured.rate > 0.85 * rate,
                    "{rate} {latency}: {measured:?}"
                );
                let delay_max = (2.0 * WINDOW_MIN as f64 / rate).max(250.0);
                assert!(
                    measured.queue_delay <= delay_max,
                    "{rate} {latency}: {measured:?}"
                );
            }
        }
    }

    #[test]
    fn a_slow_disk_or_a_high_latency_does_not_slow_down_a_fast_link() {
        for (latency, sync) in [(0.2, 1.0), (0.2, 300.0), (100.0, 5.0)] {
            let path = Path {
                rate: 100_000.0,
                latency,
                sync,
            };
            let measured = send_for_a_minute(&path);
            // A full window per round trip with the disk, which may take two syncs.
            let possible = (WINDOW_MAX as f64 / (latency + 2.0 * sync)).min(path.rate);
            assert!(
                measured.rate > 0.7 * possible,
                "{latency} {sync}: {measured:?}"
            );
        }
    }
}
