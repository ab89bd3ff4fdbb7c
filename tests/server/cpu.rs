//! Shares the CPU between tests. Nodes and callers of a test use one runtime. If it starves, the nodes miss heartbeats and
//! end waiting calls, and the retries add more load.

use std::sync::{Arc, LazyLock};

use fencepost_testing::waiting::{TIMEOUT, eventually};
use tokio::sync::{Semaphore, SemaphorePermit};

const LOADS_MAX: u32 = 2;
static LOADS: Semaphore = Semaphore::const_new(LOADS_MAX as usize);

/// Each cluster of this process has a clone.
pub(crate) static CLUSTERS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// For a test that makes thousands of calls. Only two such tests run at a time.
pub(crate) async fn reserve() -> SemaphorePermit<'static> {
    LOADS.acquire().await.unwrap()
}

/// Waits until no other test has nodes, which is usually after the last one.
pub(crate) async fn reserve_all() -> SemaphorePermit<'static> {
    let is_alone = async || (Arc::strong_count(&CLUSTERS) == 1).then_some(());
    eventually("the other tests end", 30 * TIMEOUT, is_alone).await;
    LOADS.acquire_many(LOADS_MAX).await.unwrap()
}
