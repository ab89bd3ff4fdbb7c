package fencepost.client;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;

/** Collects the lines of a logger. */
public final class Log implements AutoCloseable {
  private final Logger logger;
  private final List<String> lines = new CopyOnWriteArrayList<>();

  /** Starts to collect. */
  public Log(String name) {
    logger = Logger.getLogger(name);
    logger.setFilter(entry -> !lines.add(new SimpleFormatter().formatMessage(entry)));
  }

  /** Returns how many lines contain the text. */
  public long count(String text) {
    return lines.stream().filter(line -> line.contains(text)).count();
  }

  /** Waits for a line that contains the text. */
  public void await(String text) throws InterruptedException {
    FakeCluster.eventually(() -> count(text) > 0);
  }

  @Override
  public void close() {
    logger.setFilter(null);
  }
}
