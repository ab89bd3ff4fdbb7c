package fencepost.client;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.InstantSource;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Counts the warnings that one outage causes for each lease. The first of a cause is logged at
 * once, and the others as one line every 10 s.
 */
final class RepeatedWarnings {
  private static final long PERIOD_MS = 10_000;
  private static final int RESOURCES_MAX = 10;

  record Line(Logger log, String text) {}

  private record Cause(Logger log, String name) {}

  /** The warnings of one cause since its last line. */
  private final class Period {
    private Moment start = Moment.now(wallClock);
    private final List<String> resources = new ArrayList<>();
    private long count;
    private String last;

    private boolean isOver() {
      return start.elapsedMs() >= PERIOD_MS;
    }

    private String summarize() {
      String text =
          count
              + (count == 1 ? " more warning" : " more warnings")
              + " of this kind, for "
              + String.join(", ", resources)
              + (count > resources.size() ? " and others" : "")
              + "; the last one: "
              + last;
      start = Moment.now(wallClock);
      resources.clear();
      count = 0;
      return text;
    }
  }

  private final InstantSource wallClock;
  private final Map<Cause, Period> periods = new LinkedHashMap<>();

  /** Null unless warnings are counted, so that the JVM does not keep each client forever. */
  private Thread exitHook;

  RepeatedWarnings(InstantSource wallClock) {
    this.wallClock = wallClock;
  }

  /** Returns true if the caller must log the warning, and otherwise counts it. */
  synchronized boolean isFirst(Logger log, String cause, String resource, String text) {
    var key = new Cause(log, cause);
    Period period = periods.get(key);
    if (period == null || (period.count == 0 && period.isOver())) {
      periods.put(key, new Period());
      return true;
    }
    if (period.resources.size() < RESOURCES_MAX) {
      period.resources.add(resource);
    }
    period.count++;
    period.last = text;
    addExitHook();
    return false;
  }

  /** Returns the lines for the periods that are over, or for all. */
  synchronized List<Line> takeLines(boolean all) {
    var lines = new ArrayList<Line>();
    periods.forEach((cause, period) -> {
      if (period.count > 0 && (all || period.isOver())) {
        lines.add(new Line(cause.log, period.summarize()));
      }
    });
    if (exitHook != null && periods.values().stream().allMatch(period -> period.count == 0)) {
      removeExitHook();
    }
    return lines;
  }

  private void addExitHook() {
    if (exitHook == null) {
      exitHook = Threads.daemon("fencepost-exit", this::printAtExit);
      try {
        Runtime.getRuntime().addShutdownHook(exitHook);
      } catch (IllegalStateException | SecurityException e) {
        // The JVM is exiting, or allows no hook. Closing the client still logs the lines.
      }
    }
  }

  private void removeExitHook() {
    try {
      Runtime.getRuntime().removeShutdownHook(exitHook);
    } catch (IllegalStateException | SecurityException e) {
      // The hook has nothing left to print.
    }
    exitHook = null;
  }

  /** Uses standard error, because logging libraries close their handlers at the same time. */
  private void printAtExit() {
    for (Line line : takeLines(true)) {
      if (line.log.isLoggable(Level.WARNING)) {
        System.err.println(line.log.getName() + " WARNING: " + line.text);
      }
    }
  }
}
