package fencepost.client;

import fencepost.v1.IssuerOuterClass.Cursor;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/**
 * The watch of a waiter that can also poll, and does so after any failure. It is never opened
 * again, because a node at its limit would evict another watch each time.
 */
final class PrefixWatch implements AutoCloseable {
  /** Leaves most of a node's 1,000 watches to callers that cannot poll instead. */
  static final int OPEN_MAX = 100;

  static final long POLL_MS = 100;
  static final long WATCHED_POLL_MS = 1_000;

  /** The events that end a grant. */
  static final Map<WatchEventKind, EndedHow> ENDINGS =
      Map.of(
          WatchEventKind.WATCH_EVENT_KIND_RELEASED, EndedHow.ENDED_HOW_RELEASED,
          WatchEventKind.WATCH_EVENT_KIND_EXPIRED, EndedHow.ENDED_HOW_EXPIRED,
          WatchEventKind.WATCH_EVENT_KIND_REVOKED, EndedHow.ENDED_HOW_REVOKED,
          WatchEventKind.WATCH_EVENT_KIND_SUPERSEDED, EndedHow.ENDED_HOW_SUPERSEDED);

  private final CompletableFuture<?> call;
  private volatile boolean hasAnswered;

  /**
   * Watches from the log position of a read, unless the client has too many watches. The callbacks
   * run on the network thread.
   */
  PrefixWatch(
      Calls calls,
      String prefix,
      ResponseHeader read,
      Consumer<WatchResponse> onMessage,
      Runnable onEnd) {
    var cursor =
        Cursor.newBuilder().setClusterId(read.getClusterId()).setIndex(read.getAppliedIndex());
    var request =
        WatchRequest.newBuilder().setPrefix(prefix).setAfter(cursor).setPendingRevocations(true);
    if (!calls.watchPermits.tryAcquire()) {
      call = CompletableFuture.completedFuture(null);
      return;
    }
    try {
      call = calls.watchOnce(request.build(), onMessage.andThen(message -> hasAnswered = true));
    } catch (RuntimeException | Error e) {
      calls.watchPermits.release();
      throw e;
    }
    call.whenComplete((message, error) -> calls.watchPermits.release());
    call.whenComplete((message, error) -> onEnd.run());
  }

  /** Returns whether the watch has answered and is still open. */
  boolean isLive() {
    return hasAnswered && !call.isDone();
  }

  @Override
  public void close() {
    call.cancel(false);
  }
}
