import fencepost.client.FencepostClient
import fencepost.client.HoldOptions
import fencepost.client.Lease
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.future.future
import kotlinx.coroutines.runInterruptible
import kotlinx.coroutines.withContext

/**
 * Holds a lock while [block] runs. Cancelling the coroutine ends the wait, and the lease is always closed.
 * An exception, a timeout or a cancellation of the block ends a minimum hold, so that a retry can run.
 */
suspend fun <T> FencepostClient.withLock(resource: String, options: HoldOptions, block: suspend (Lease) -> T): T =
  withContext(Dispatchers.IO) {
    // Each hold blocks an extra thread, so that waiters cannot take all threads from the holder.
    runInterruptible(Dispatchers.IO.limitedParallelism(1)) {
      holdCall<T, Exception>(resource, options) { lease ->
        // `join` ignores an interrupt, so the lock lasts until a cancelled block has stopped.
        future { runCatching { block(lease) } }.join().getOrThrow()
      }
    }
  }
