package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.Window.Permit;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The lanes and the size of the congestion window, without a cluster. */
@Timeout(120)
class WindowTest {
  private static final long LONG_MS = 100_000;
  private static final CallFailedException DOWN = new CallFailedException(Status.UNAVAILABLE, "x");

  private final Window window = new Window();

  /** Takes all permits that a lane can get now. */
  private List<Permit> fill(Lane lane) throws InterruptedException {
    var permits = new ArrayList<Permit>();
    try {
      while (true) {
        permits.add(window.enter(lane, Deadline.after(0)));
      }
    } catch (CallFailedException full) {
      return permits;
    }
  }

  private void collapse() throws InterruptedException {
    window.enter(Lane.IMMEDIATE, Deadline.after(0)).leave(Signal.TIMEOUT, DOWN);
  }

  private FutureTask<Permit> queue(Lane lane, Deadline deadline) throws InterruptedException {
    var entry = new FutureTask<>(() -> window.enter(lane, deadline));
    Thread thread = Threads.daemon("queued", entry);
    thread.start();
    eventually(() -> thread.getState() == Thread.State.TIMED_WAITING);
    return entry;
  }

  @Test
  void healthyClusterNeedsNoSlowStart() throws Exception {
    assertEquals(128, fill(Lane.NEW).size());
    assertEquals(128, fill(Lane.CLEANUP).size());
  }

  @Test
  void attemptsAtADeadNodeDoNotCountAfterACollapse() throws Exception {
    List<Permit> lost = fill(Lane.NEW);
    collapse();
    assertEquals(4, fill(Lane.NEW).size());
    lost.forEach(permit -> permit.leave(Signal.PROMPT));
    assertEquals(0, fill(Lane.NEW).size());
  }

  @Test
  void sizeDoublesOrHalvesInOneRoundTrip() throws Exception {
    collapse();
    for (int size : new int[] {4, 8, 16}) {
      List<Permit> permits = fill(Lane.NEW);
      assertEquals(size, permits.size());
      permits.forEach(permit -> permit.leave(Signal.PROMPT));
    }
    List<Permit> permits = fill(Lane.NEW);
    for (Permit permit : permits) {
      permit.leave(Signal.LATE);
      fill(Lane.NEW);
    }
    assertEquals(16, window.size());
  }

  @Test
  void cleanupAndBegunWorkPassNewWork() throws Exception {
    collapse();
    List<Permit> permits = fill(Lane.NEW);
    var fresh = queue(Lane.NEW, Deadline.after(LONG_MS));
    var begun = queue(Lane.BEGUN, Deadline.after(LONG_MS));
    permits.get(0).leave(Signal.NONE);
    begun.get();
    assertEquals(4, fill(Lane.CLEANUP).size());
    assertTrue(window.hasQueue());
    window.beginClosing();
    fresh.get();
    assertEquals(124, fill(Lane.CLEANUP).size());
  }

  @Test
  void waitPostponesTheDeadlineOnlyWithProgress() throws Exception {
    List<Permit> permits = fill(Lane.NEW);
    assertThrows(CallFailedException.class, () -> window.enter(Lane.NEW, Deadline.after(1)));
    Deadline deadline = Deadline.after(60_000);
    var entry = queue(Lane.NEW, deadline);
    eventually(Deadline.after(50)::hasPassed);
    permits.get(0).leave(Signal.DELAYED);
    assertTrue(entry.get().postponedMs >= 50);
    assertTrue(deadline.remainingMs() + deadline.elapsedMs() >= 60_049);
  }

  @Test
  void queuedCallFailsWithTheErrorOfTheLastAttempt() throws Exception {
    collapse();
    fill(Lane.NEW);
    assertSame(
        DOWN,
        assertThrows(CallFailedException.class, () -> window.enter(Lane.NEW, Deadline.after(1))));
  }

  @Test
  void interruptedCallerKeepsNoRoom() throws Exception {
    List<Permit> permits = fill(Lane.NEW);
    queue(Lane.NEW, Deadline.after(LONG_MS)).cancel(true);
    permits.get(0).leave(Signal.NONE);
    window.enter(Lane.NEW, Deadline.after(LONG_MS));
    assertFalse(window.hasQueue());
  }

  @Test
  void persistTimerAdmitsAnAttemptDespiteImmediateOnes() throws Exception {
    fill(Lane.NEW);
    Deadline second = Deadline.after(1_000);
    var entry = queue(Lane.NEW, Deadline.after(LONG_MS));
    while (!entry.isDone()) {
      window.enter(Lane.IMMEDIATE, Deadline.after(0));
      window.tick();
      Thread.sleep(5);
    }
    entry.get();
    assertTrue(second.hasPassed());
  }
}
