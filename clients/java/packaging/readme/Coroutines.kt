// Cancels the example `withLock` at each of its steps. The lock must be free afterwards.
import fencepost.client.*
import java.time.Duration
import java.util.concurrent.locks.LockSupport
import kotlinx.coroutines.*

val cluster: MemoryCluster = MemoryCluster.isolated()
val client: FencepostClient = cluster.client()
val options: HoldOptions = HoldOptions.defaults().withTtl(Duration.ofHours(1)).withWait(Duration.ofHours(1))

suspend fun awaitState(condition: (LockState) -> Boolean) =
  withTimeout(60_000) { while (!condition(client.inspect("r"))) delay(1) }

suspend fun CoroutineScope.startWaiter(): Job {
  cluster.occupy("r")
  val job = launch { client.withLock("r", options) { awaitCancellation() } }
  awaitState { it.waiters() > 0 }
  return job
}

suspend fun cancelWhileWaiting() = coroutineScope {
  startWaiter().cancelAndJoin()
  awaitState { it.waiters() < 1 }
  cluster.revoke("r")
}

suspend fun cancelAroundTheGrant() = coroutineScope {
  repeat(500) { round ->
    val job = startWaiter()
    cluster.revoke("r")
    LockSupport.parkNanos(round * 1_000L)
    job.cancelAndJoin()
    awaitState { it.holder().isEmpty }
  }
}

suspend fun cancelWhileHolding() = coroutineScope {
  val held = CompletableDeferred<Unit>()
  val job = launch {
    client.withLock("r", options) {
      held.complete(Unit)
      awaitCancellation()
    }
  }
  held.await()
  job.cancelAndJoin()
  awaitState { it.holder().isEmpty }
}

suspend fun onlyASuccessKeepsTheMinimum() = coroutineScope {
  val job = options.withAtLeast(Duration.ofHours(1))
  val failure = runCatching { client.withLock("r", job) { error("the job fails") } }
  check(failure.exceptionOrNull()?.message == "the job fails" && client.inspect("r").holder().isEmpty)

  val timeout = runCatching { client.withLock("r", job) { withTimeout(1) { awaitCancellation() } } }
  check(timeout.exceptionOrNull() is TimeoutCancellationException)
  awaitState { it.holder().isEmpty }

  val held = CompletableDeferred<Unit>()
  var stoppedUnderLock = false
  val cancelled = launch {
    client.withLock("r", job) { lease ->
      try {
        held.complete(Unit)
        awaitCancellation()
      } finally {
        withContext(NonCancellable) { delay(100) }
        stoppedUnderLock = !lease.remaining().isZero
      }
    }
  }
  held.await()
  cancelled.cancelAndJoin()
  check(stoppedUnderLock)
  awaitState { it.holder().isEmpty }

  client.withLock("done", job) {}
  check(client.inspect("done").holder().isPresent)
}

fun blocksThatDoNotSuspend() {
  client.hold<Exception>("r", options) { lease -> lease.check() }
  check(client.holdAllCall<_, Exception>(listOf("a", "b"), options) { it.leases().size } == 2)
}

// Dispatchers.IO has 64 threads.
suspend fun manyWaitersDoNotBlockTheHolder() = coroutineScope {
  val waiters = client.withLock("r", options) {
    val started = List(100) { async { client.withLock("r", options) { lease -> lease.token() } } }
    awaitState { state -> state.waiters() >= started.size }
    started
  }
  check(waiters.awaitAll().distinct().size == waiters.size)
}

fun main() = runBlocking {
  cancelWhileWaiting()
  cancelAroundTheGrant()
  cancelWhileHolding()
  onlyASuccessKeepsTheMinimum()
  blocksThatDoNotSuspend()
  manyWaitersDoNotBlockTheHolder()
  println("no cancelled coroutine has kept its lock")
}
