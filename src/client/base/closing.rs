//! The signal that a client closes.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Closing {
    has_begun: AtomicBool,
    began: Notify,
}

impl Closing {
    pub(crate) fn begin(&self) {
        self.has_begun.store(true, Ordering::SeqCst);
        self.began.notify_waiters();
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::SeqCst)
    }

    /// Awaits `work`. Drops it and returns `None` once closing has begun.
    pub(crate) async fn unless_begun<W: Future + Unpin>(&self, work: W) -> Option<W::Output> {
        // It gets every notification from now on, so the check below leaves no gap.
        let began = self.began.notified();
        if self.has_begun() {
            return None;
        }
        tokio::select! {
            biased;
            () = began => None,
            output = work => Some(output),
        }
    }
}
