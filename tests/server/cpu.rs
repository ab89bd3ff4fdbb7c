//! Shares the CPU between tests. Nodes and callers of a test use one runtime. If it starves, the nodes miss heartbeats and
//! end waiting calls, and the retries add more load.

use tokio::sync::{Semaphore, SemaphorePermit};

static LOADS: Semaphore = Semaphore::const_new(2);

/// For a test that makes thousands of calls. Only two such tests run at a time.
pub(crate) async fn reserve() -> SemaphorePermit<'static> {
    LOADS.acquire().await.unwrap()
}
