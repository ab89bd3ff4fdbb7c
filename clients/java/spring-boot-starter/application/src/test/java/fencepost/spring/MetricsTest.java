package fencepost.spring;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;

import fencepost.client.Event;
import fencepost.client.Listener;
import fencepost.client.TestEvents;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import org.junit.jupiter.api.Test;

class MetricsTest {
  private final MeterRegistry registry = new SimpleMeterRegistry();
  private final Listener listener = new MetricsListener(registry);

  @Test
  void onlyARenewalWithUnderAThirdOfTheTtlIsLate() {
    var late = registry.get("fencepost.client.late.renewals").counter();
    listener.onEvent(TestEvents.of(Event.Kind.RENEWED, 1_000));
    listener.onEvent(TestEvents.of(Event.Kind.RENEWAL_FAILED, 999));
    assertThat(late.count()).isZero();
    listener.onEvent(TestEvents.of(Event.Kind.RENEWED, 999));
    assertThat(late.count()).isOne();
  }

  @Test
  void theFirstEventOfAKindCountsAfterTheRegistryHasClosed() {
    registry.close();
    listener.onEvent(TestEvents.of(Event.Kind.NOT_ACQUIRED, 1_500));
    var timer =
        registry.get("fencepost.client.event.duration").tag("event", "not_acquired").timer();
    assertThat(timer.totalTime(SECONDS)).isEqualTo(1.5);
    assertThat(timer.getId().getTags()).hasSize(1);
    assertThat(timer.takeSnapshot().histogramCounts())
        .extracting(count -> count.bucket(SECONDS))
        .containsExactly(0.01, 0.1, 1.0, 10.0, 100.0, 1000.0);
  }
}
