package fencepost.client;

import fencepost.client.RepeatedWarnings.Line;
import java.lang.System.Logger.Level;
import java.time.InstantSource;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;

/** Logs on a thread for callbacks, because a log handler may block or use the client. */
final class Warnings {
  static final System.Logger LOG = System.getLogger("fencepost.client");

  /** How long a caller waits for a log handler, which may be blocked or be that caller. */
  private static final long WRITE_WAIT_MS = 1_000;

  private static final long POLL_MS = 5;

  final RepeatedWarnings repeated;

  /** It fills only while a log handler is blocked. Further lines are dropped. */
  private final Queue<Line> lines = new LinkedBlockingQueue<>(10_000);

  private final Set<String> usedFormats = ConcurrentHashMap.newKeySet();
  private final AtomicBoolean writing = new AtomicBoolean();
  private final Threads threads;
  private final Runnable writer = this::write;

  Warnings(Threads threads, InstantSource wallClock) {
    repeated = new RepeatedWarnings(wallClock);
    this.threads = threads;
  }

  void add(String line) {
    lines.offer(new Line(LOG, line));
  }

  /** Adds a line that one outage can cause for each resource. It counts those of the same cause. */
  void addOrCount(String cause, String resource, String line) {
    if (repeated.isFirst(LOG, cause, resource, line)) {
      add(line);
    }
  }

  /** Adds only the first line of each format, which must be a constant. */
  void addOnce(String format, Object... arguments) {
    if (usedFormats.add(format)) {
      add(format.formatted(arguments));
    }
  }

  void tick() {
    repeated.takeLines(false).forEach(lines::offer);
    if (!lines.isEmpty() && !writing.getAndSet(true) && !threads.tryCallback(writer)) {
      writing.set(false);
    }
  }

  /** Waits briefly until all lines are logged, except those that are only counted. */
  void awaitWritten() throws InterruptedException {
    Deadline end = Deadline.after(WRITE_WAIT_MS);
    while ((!lines.isEmpty() || writing.get()) && !end.hasPassed()) {
      tick();
      Thread.sleep(POLL_MS);
    }
  }

  /** Logs on this thread, also the counted lines, for a process that may be about to exit. */
  void flush() {
    repeated.takeLines(true).forEach(lines::offer);
    logLines();
  }

  private void logLines() {
    for (Line line = lines.poll(); line != null; line = lines.poll()) {
      line.log().log(Level.WARNING, "{0}", line.text());
    }
  }

  private void write() {
    try {
      logLines();
    } finally {
      writing.set(false);
    }
  }
}
