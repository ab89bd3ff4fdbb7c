package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.RepeatedWarnings.Line;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.Test;

class RepeatedWarningsTest {
  private long nowMs;
  private final RepeatedWarnings warnings = new RepeatedWarnings(() -> Instant.ofEpochMilli(nowMs));

  private boolean isFirst(String cause, int n) {
    return warnings.isFirst(Warnings.LOG, cause, "r" + n, "error " + n);
  }

  private List<String> lines(boolean all) {
    return warnings.takeLines(all).stream().map(Line::text).toList();
  }

  @Test
  void logsOneLineForEachCauseAndPeriod() {
    assertTrue(isFirst("outage", 0));
    for (int n = 1; n <= 12; n++) {
      assertFalse(isFirst("outage", n));
    }
    assertTrue(isFirst("closed", 13));
    assertEquals(List.of(), lines(false));

    nowMs += 10_000;
    assertEquals(
        List.of(
            "12 more warnings of this kind, for r1, r2, r3, r4, r5, r6, r7, r8, r9, r10 and others;"
                + " the last one: error 12"),
        lines(false));
    assertFalse(isFirst("outage", 14));
    assertEquals(
        List.of("1 more warning of this kind, for r14; the last one: error 14"), lines(true));

    nowMs += 10_000;
    assertEquals(List.of(), lines(true));
    assertTrue(isFirst("outage", 15));
  }
}
