//! Writes to a file or pipe on a separate thread, so that a write that hangs blocks only this thread.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use crate::clock;

/// A queue of writes, which a thread performs in order. The owner must limit its size.
///
/// After a drop, the thread completes the queued writes and ends.
#[derive(Debug)]
pub(crate) struct WriteQueue(Arc<SharedQueue>);

/// Identifies a write. Later writes have higher ids.
pub(crate) type WriteId = u64;

#[derive(Debug, Default)]
struct SharedQueue {
    /// Never locked during a write.
    state: Mutex<QueueState>,
    pushed: Condvar,
    finished: Condvar,
    /// Takes the writes in place of the thread.
    #[cfg(feature = "simulation")]
    memory: Option<Arc<Mutex<Vec<u8>>>>,
}

#[derive(Debug, Default)]
struct QueueState {
    running: Option<QueuedWrite>,
    waiting: VecDeque<QueuedWrite>,
    /// The size of the running write and the waiting ones.
    bytes: usize,
    last_id: WriteId,
    is_closed: bool,
}

#[derive(Debug)]
struct QueuedWrite {
    id: WriteId,
    queued_at: Instant,
    bytes: Vec<u8>,
}

impl QueueState {
    fn oldest(&self) -> Option<&QueuedWrite> {
        self.running.as_ref().or(self.waiting.front())
    }
}

impl WriteQueue {
    /// Starts a thread with this name, which calls `write` for each queued write.
    pub(crate) fn start(
        name: &str,
        mut write: impl FnMut(&[u8]) + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(SharedQueue::default());
        let queue = Self(Arc::clone(&shared));
        thread::Builder::new().name(name.into()).spawn(move || {
            while let Some(bytes) = shared.start_next() {
                write(&bytes);
                shared.finish(bytes.len());
            }
        })?;
        Ok(queue)
    }

    /// A queue without a thread, whose writes finish immediately.
    #[cfg(feature = "simulation")]
    pub(crate) fn in_memory(memory: Arc<Mutex<Vec<u8>>>) -> Self {
        Self(Arc::new(SharedQueue {
            memory: Some(memory),
            ..SharedQueue::default()
        }))
    }

    pub(crate) fn push(&self, bytes: Vec<u8>) -> WriteId {
        #[cfg(feature = "simulation")]
        if let Some(memory) = &self.0.memory {
            let mut memory = memory.lock().unwrap_or_else(PoisonError::into_inner);
            memory.extend(bytes);
            return 0;
        }
        let mut state = self.0.state();
        state.last_id += 1;
        state.bytes += bytes.len();
        let (id, queued_at) = (state.last_id, clock::now());
        state.waiting.push_back(QueuedWrite {
            id,
            queued_at,
            bytes,
        });
        drop(state);
        self.0.pushed.notify_one();
        id
    }

    /// Drops the oldest waiting writes, but never the newest, until at most `bytes_max` are queued. Returns their
    /// number.
    pub(crate) fn drop_oldest(&self, bytes_max: usize) -> u64 {
        let mut state = self.0.state();
        let mut dropped = 0;
        while state.bytes > bytes_max
            && state.waiting.len() > 1
            && let Some(write) = state.waiting.pop_front()
        {
            state.bytes -= write.bytes.len();
            dropped += 1;
        }
        dropped
    }

    /// Blocks until all writes up to `id` have finished. Returns false after `timeout`.
    pub(crate) fn wait_for(&self, id: WriteId, timeout: Duration) -> bool {
        let is_unfinished =
            |state: &mut QueueState| state.oldest().is_some_and(|write| write.id <= id);
        let waited = self
            .0
            .finished
            .wait_timeout_while(self.0.state(), timeout, is_unfinished);
        let (_state, result) = waited.unwrap_or_else(PoisonError::into_inner);
        !result.timed_out()
    }

    /// Blocks until the queue is empty. Returns false after `timeout`.
    pub(crate) fn flush(&self, timeout: Duration) -> bool {
        self.wait_for(WriteId::MAX, timeout)
    }

    /// Returns how long ago the oldest unfinished write was queued; zero if there is none.
    pub(crate) fn oldest_write_age(&self) -> Duration {
        let queued_at = self.0.state().oldest().map(|write| write.queued_at);
        queued_at.map_or(Duration::ZERO, |at| {
            clock::now().saturating_duration_since(at)
        })
    }

    /// Returns the size of all unfinished writes.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.0.state().bytes
    }
}

impl Drop for WriteQueue {
    fn drop(&mut self) {
        self.0.state().is_closed = true;
        self.0.pushed.notify_one();
    }
}

impl SharedQueue {
    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until there is a write, and returns its bytes; `None` if the queue is closed and empty.
    fn start_next(&self) -> Option<Vec<u8>> {
        let is_idle = |state: &mut QueueState| state.waiting.is_empty() && !state.is_closed;
        let state = self.pushed.wait_while(self.state(), is_idle);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        let next = state.waiting.pop_front()?;
        Some(std::mem::take(&mut state.running.insert(next).bytes))
    }

    fn finish(&self, bytes: usize) {
        let mut state = self.state();
        state.running = None;
        state.bytes -= bytes;
        drop(state);
        self.finished.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const SHORT: Duration = Duration::from_millis(10);

    /// Returns a queue whose writes hang until the test receives them.
    fn stalled() -> (WriteQueue, mpsc::Receiver<Vec<u8>>) {
        let (sender, written) = mpsc::sync_channel(0);
        let write = move |bytes: &[u8]| sender.send(bytes.to_vec()).unwrap();
        (WriteQueue::start("test", write).unwrap(), written)
    }

    #[test]
    fn unfinished_writes_have_an_age_and_a_size() {
        let (queue, written) = stalled();
        let first = queue.push(b"one".to_vec());
        assert!(!queue.wait_for(first, SHORT));
        queue.push(b"two".to_vec());
        assert!(queue.oldest_write_age() >= SHORT);
        assert_eq!(queue.queued_bytes(), 6);
        assert_eq!(written.recv().unwrap(), b"one");
        assert!(queue.wait_for(first, Duration::MAX));
        assert!(!queue.flush(SHORT));
        assert_eq!(written.recv().unwrap(), b"two");
        assert!(queue.flush(Duration::from_secs(30)));
        assert_eq!(queue.oldest_write_age(), Duration::ZERO);
        assert_eq!(queue.queued_bytes(), 0);
    }

    #[test]
    fn each_write_is_performed_or_counted_and_the_newest_are_kept() {
        let (queue, written) = stalled();
        for number in 0..100 {
            queue.push(vec![number]);
        }
        assert_eq!(queue.drop_oldest(4), 96);
        drop(queue);
        let written: Vec<u8> = written.iter().flatten().collect();
        assert_eq!(written[1..], [97, 98, 99]);
    }
}
