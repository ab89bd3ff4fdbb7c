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
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** The lanes and the size of the congestion window, without a cluster. */
@Timeout(120)
class WindowTest {
  private static final long LONG_MS = 100_000;
  private static final CallFailedException DOWN = new CallFailedException(Status.UNAVAILABLE, "x");
  private static final CallFailedException SILENT =
      new CallFailedException(Status.DEADLINE_EXCEEDED, "x");

  private final Window window = new Window();

  /** Takes all permits that a lane can get now. */
  private List<Permit> fill(Lane lane) throws InterruptedException {
    var permits = new ArrayList<Permit>();
    try {
      while (true) {
        permits.add(enter(lane));
      }
    } catch (CallFailedException full) {
      return permits;
    }
  }

  private Permit enter(Lane lane) throws InterruptedException {
    return window.enter(lane, Deadline.after(0), null);
  }

  private void collapse() throws InterruptedException {
    enter(Lane.IMMEDIATE).fail(Calls.ATTEMPT_MS, SILENT);
  }

  private void complete(long tookMs, boolean isCongested) throws InterruptedException {
    enter(Lane.IMMEDIATE).complete(tookMs, isCongested);
  }

  /** Returns how many attempts of new work the window admits now. */
  private int room() throws InterruptedException {
    List<Permit> permits = fill(Lane.NEW);
    permits.forEach(Permit::free);
    return permits.size();
  }

  private FutureTask<Permit> queue(Lane lane, Deadline deadline) throws InterruptedException {
    var entry = new FutureTask<>(() -> window.enter(lane, deadline, null));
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
    lost.forEach(permit -> permit.complete(1, false));
    assertEquals(0, fill(Lane.NEW).size());
  }

  @Test
  void limitGrowsWithTheFastestCompletion() throws Exception {
    complete(500, false);
    complete(500, false);
    assertEquals(1_024, room());
    complete(40, false);
    complete(900, false);
    complete(1, true);
    assertEquals(512, room());
    complete(0, false);
    complete(900, false);
    assertEquals(128, room());
  }

  @Test
  void firstAttemptsDoNotMakeTheClusterSeemDistant() throws Exception {
    fill(Lane.NEW).forEach(permit -> permit.complete(900, false));
    assertEquals(128, room());
  }

  @Test
  void oneStallDoesNotSlowADistantClientsNextBurst() throws Exception {
    complete(200, false);
    collapse();
    complete(200, false);
    assertEquals(1_024, room());
  }

  @Test
  void sizeGrowsByOneWhileCallsAreQueued() throws Exception {
    collapse();
    List<Permit> permits = fill(Lane.NEW);
    var first = queue(Lane.NEW, Deadline.after(LONG_MS));
    var second = queue(Lane.NEW, Deadline.after(LONG_MS));
    complete(1, true); // It has passed the node's queue.
    assertEquals(4, window.size());
    permits.get(0).complete(1, true);
    assertEquals(5, window.size());
    first.get();
    second.get();
  }

  @Test
  void onlyCongestionHalvesTheSizeInOneRoundTrip() throws Exception {
    fill(Lane.NEW).forEach(permit -> permit.complete(900, false));
    assertEquals(Window.OPEN, window.size());
    List<Permit> permits = fill(Lane.NEW);
    for (Permit permit : permits) {
      permit.complete(900, true);
      fill(Lane.NEW);
    }
    assertEquals(256 - 128 / 2, window.size());
  }

  @Test
  void failedAttemptKeepsItsRoomForAPause() throws Exception {
    collapse();
    Deadline pause = Deadline.after(100);
    fill(Lane.NEW).forEach(permit -> permit.fail(0, DOWN));
    while (room() == 0) {
      Thread.sleep(5);
    }
    assertTrue(pause.hasPassed());
  }

  @Test
  void progressDoesNotPostponeTheLatestTime() throws Exception {
    fill(Lane.NEW);
    Deadline latest = Deadline.after(200);
    var entry = new FutureTask<>(() -> window.enter(Lane.BEGUN, Deadline.after(LONG_MS), latest));
    Threads.daemon("queued", entry).start();
    while (!entry.isDone()) {
      complete(1, false);
      Thread.sleep(5);
    }
    var failure =
        (CallFailedException) assertThrows(ExecutionException.class, entry::get).getCause();
    assertTrue(latest.hasPassed() && failure.isTemporary());
    assertFalse(window.hasQueue());
  }

  @Test
  void scheduledJobBlamesTheOtherCallsOnlyAtAHealthyCluster() throws Exception {
    Executable late = () -> window.enter(Lane.BEGUN, Deadline.after(LONG_MS), Deadline.after(0));
    var failure = assertThrows(CallFailedException.class, late);
    assertTrue(failure.getMessage().endsWith("start fewer holds at once"));
    collapse();
    assertSame(SILENT, assertThrows(CallFailedException.class, late));
  }

  @Test
  void cleanupAndBegunWorkPassNewWork() throws Exception {
    collapse();
    List<Permit> permits = fill(Lane.NEW);
    var fresh = queue(Lane.NEW, Deadline.after(LONG_MS));
    var begun = queue(Lane.BEGUN, Deadline.after(LONG_MS));
    permits.get(0).free();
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
    assertThrows(CallFailedException.class, () -> window.enter(Lane.NEW, Deadline.after(1), null));
    Deadline deadline = Deadline.after(60_000);
    var entry = queue(Lane.NEW, deadline);
    eventually(Deadline.after(50)::hasPassed);
    permits.get(0).complete(1, false);
    assertTrue(entry.get().postponedMs >= 50);
    assertTrue(deadline.remainingMs() + deadline.elapsedMs() >= 60_049);
  }

  @Test
  void queuedCallFailsWithTheErrorOfTheLastAttempt() throws Exception {
    collapse();
    fill(Lane.NEW);
    assertSame(
        SILENT,
        assertThrows(
            CallFailedException.class, () -> window.enter(Lane.NEW, Deadline.after(1), null)));
  }

  @Test
  void interruptedCallerKeepsNoRoom() throws Exception {
    List<Permit> permits = fill(Lane.NEW);
    queue(Lane.NEW, Deadline.after(LONG_MS)).cancel(true);
    permits.get(0).free();
    window.enter(Lane.NEW, Deadline.after(LONG_MS), null);
    assertFalse(window.hasQueue());
  }

  @Test
  void persistTimerAdmitsAnAttemptDespiteImmediateOnes() throws Exception {
    fill(Lane.NEW);
    Deadline second = Deadline.after(1_000);
    var entry = queue(Lane.NEW, Deadline.after(LONG_MS));
    while (!entry.isDone()) {
      enter(Lane.IMMEDIATE);
      window.tick();
      Thread.sleep(5);
    }
    entry.get();
    assertTrue(second.hasPassed());
  }
}
