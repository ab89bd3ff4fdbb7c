package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import fencepost.v1.IssuerOuterClass.ResponseHeader;

/**
 * Estimates how long requests queue at a node, as TCP Vegas does: the duration of the latest
 * Status, minus that of the fastest call. Status needs no disk, so only a node that is short of CPU
 * time answers it late.
 *
 * <p>The connections to a node share it. gRPC hides whether a silent connection still receives
 * bytes, so a pause of the node replaces the connection, just when the estimate is needed.
 */
final class QueueingDelay {
  /** The age at which a slow call measures again. A sample is valid for twice as long. */
  static final long REFRESH_MS = 2_000;

  /** A shorter delay may be jitter. */
  private static final long IDLE_MAX_MS = 100;

  /** Lets the client notice that a link has become slower. */
  private static final long FASTEST_MEMORY_NANOS = MILLISECONDS.toNanos(60_000);

  /** The result of one Status. */
  record Sample(long sentNanos, long endedNanos, long ms, boolean isCongested, boolean isLeader) {
    long ageMs() {
      return NANOSECONDS.toMillis(System.nanoTime() - endedNanos);
    }

    boolean isLaterThan(Attempt<?, ?> attempt) {
      return sentNanos - attempt.startNanos > 0;
    }
  }

  private long fastestMs = Long.MAX_VALUE;
  private long fastestEndedNanos = System.nanoTime();

  /** Null before the first Status. */
  private volatile Sample latest;

  /** Records a response, and returns how much longer it took than the fastest. */
  synchronized long noteCall(long sentNanos) {
    long nowNanos = System.nanoTime();
    long tookMs = NANOSECONDS.toMillis(nowNanos - sentNanos);
    if (tookMs <= fastestMs || nowNanos - fastestEndedNanos >= FASTEST_MEMORY_NANOS) {
      fastestMs = tookMs;
      fastestEndedNanos = nowNanos;
    }
    return tookMs - fastestMs;
  }

  synchronized void noteStatus(long sentNanos, ResponseHeader header) {
    long ms = noteCall(sentNanos);
    boolean isCongested = ms > IDLE_MAX_MS + fastestMs / 4; // A long link also has more jitter.
    long nodeId = header.getNodeId();
    boolean isLeader = nodeId != 0 && nodeId == header.getLeader().getNodeId();
    latest = new Sample(sentNanos, System.nanoTime(), ms, isCongested, isLeader);
  }

  /** Returns null if there is no valid sample. */
  Sample sample() {
    Sample sample = latest;
    return sample != null && sample.ageMs() < 2 * REFRESH_MS ? sample : null;
  }

  /** Returns the least timeout at a congested node, and otherwise 0. */
  long timeoutMs() {
    Sample sample = sample();
    boolean isCongested = sample != null && sample.isCongested;
    return isCongested ? Math.min(Timeouts.SLOW_FACTOR * sample.ms, Timeouts.SLOW_MAX_MS) : 0;
  }
}
