package fencepost.client;

import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.time.Duration;

/** The limits of arguments. Durations are in milliseconds. */
final class Limits {
  static final long TTL_MIN_MS = 100;

  /** The longest TTL, wait or timeout. */
  static final long DAY_MS = 86_400_000;

  /** Stands for no limit. Sums of it do not overflow. */
  static final long FOREVER_MS = Long.MAX_VALUE / 4;

  private Limits() {}

  /** Returns how long the cluster may take for a wait: it adds 0.2 % for slow clocks. */
  static long longestWaitMs(long waitMs) {
    return waitMs + waitMs / 256;
  }

  /** Checks a name that must leave room for a suffix. */
  static void checkName(String name, int charsMax) {
    if (name == null || name.isEmpty() || name.codePointCount(0, name.length()) > charsMax) {
      throw new InvalidArgumentException("resource", "must have 1 to " + charsMax + " characters");
    }
    Sequencer.checkResource(name);
  }

  /** Returns a duration in milliseconds, if it is within the limits. */
  static long check(String field, Duration value, long minMs, long maxMs) {
    if (value == null
        || value.compareTo(Duration.ofMillis(minMs)) < 0
        || value.compareTo(Duration.ofMillis(maxMs)) > 0) {
      throw new InvalidArgumentException(
          field,
          "must be from "
              + minMs
              + " ms to "
              + Duration.ofMillis(maxMs).toHours()
              + " h, but is "
              + value);
    }
    return value.toMillis();
  }
}
