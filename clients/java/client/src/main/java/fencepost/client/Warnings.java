package fencepost.client;

import java.lang.System.Logger.Level;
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

  /** Enough to name each resource of a full cleanup queue. Further lines are dropped. */
  private final Queue<String> lines = new LinkedBlockingQueue<>(2 * Cleanup.FAILED_MAX);

  private final Set<String> usedFormats = ConcurrentHashMap.newKeySet();
  private final AtomicBoolean writing = new AtomicBoolean();
  private final Threads threads;
  private final Runnable writer = this::write;

  Warnings(Threads threads) {
    this.threads = threads;
  }

  void add(String line) {
    lines.offer(line);
  }

  /** Adds only the first line of each format, which must be a constant. */
  void addOnce(String format, Object... arguments) {
    if (usedFormats.add(format)) {
      add(format.formatted(arguments));
    }
  }

  void tick() {
    if (!lines.isEmpty() && !writing.getAndSet(true) && !threads.tryCallback(writer)) {
      writing.set(false);
    }
  }

  /** Waits briefly until all lines are logged. */
  void awaitWritten() throws InterruptedException {
    Deadline end = Deadline.after(WRITE_WAIT_MS);
    while ((!lines.isEmpty() || writing.get()) && !end.hasPassed()) {
      tick();
      Thread.sleep(POLL_MS);
    }
  }

  /** Logs on this thread, for a process that may be about to exit. */
  void flush() {
    for (String line = lines.poll(); line != null; line = lines.poll()) {
      LOG.log(Level.WARNING, "{0}", line);
    }
  }

  private void write() {
    try {
      flush();
    } finally {
      writing.set(false);
    }
  }
}
