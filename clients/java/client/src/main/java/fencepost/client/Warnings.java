package fencepost.client;

import java.lang.System.Logger.Level;
import java.util.Queue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;

/** Logs on a thread for callbacks, because a log handler may block or use the client. */
final class Warnings {
  static final System.Logger LOG = System.getLogger("fencepost.client");

  /** Enough to name each resource of a full cleanup queue. Further lines are dropped. */
  private final Queue<String> lines = new LinkedBlockingQueue<>(2 * Cleanup.FAILED_MAX);

  private final AtomicBoolean writing = new AtomicBoolean();
  private final Threads threads;
  private final Runnable writer = this::write;

  Warnings(Threads threads) {
    this.threads = threads;
  }

  void add(String line) {
    lines.offer(line);
  }

  void tick() {
    if (!lines.isEmpty() && !writing.getAndSet(true) && !threads.tryCallback(writer)) {
      writing.set(false);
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
