//! Runs work that would block the other tasks.

use tokio::task::JoinHandle;

/// Runs `work` on another thread. A simulation has only one.
pub(crate) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    #[cfg(feature = "simulation")]
    if fencepost_dial::simulation::is_active() {
        return tokio::spawn(async move { work() });
    }
    tokio::task::spawn_blocking(work)
}
