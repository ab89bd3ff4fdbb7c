package fencepost.spring;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import fencepost.client.FencepostClient;
import fencepost.client.HoldOptions;
import fencepost.client.Lease;
import fencepost.client.LeaseLostException;
import fencepost.client.MemoryCluster;
import fencepost.client.NotAcquiredException;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.util.ClassUtils;

/** The shutdown of work that Spring does not know. */
@Timeout(120)
class OwnThreadsTest {
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(FencepostAutoConfiguration.class))
          .withPropertyValues("spring.lifecycle.timeout-per-shutdown-phase=1m");

  static class Leader implements DisposableBean {
    private Lease lease;
    private boolean resigned;

    @Override
    public void destroy() {
      lease.close();
      resigned = true;
    }
  }

  /** Stands for a registry that pushes its meters for the last time when it closes. */
  static class Exporter extends SimpleMeterRegistry {
    private long released = -1;

    @Override
    public void close() {
      if (!isClosed()) {
        released = get("fencepost.client.event.duration").tag("event", "released").timer().count();
      }
      super.close();
    }
  }

  @Test
  void aJobEndsBeforeTheLastExport() {
    Class<?> metrics =
        Stream.of("actuate.autoconfigure.metrics", "micrometer.metrics.autoconfigure")
            .map(part -> "org.springframework.boot." + part + ".MetricsAutoConfiguration")
            .filter(name -> ClassUtils.isPresent(name, null))
            .map(name -> ClassUtils.resolveClassName(name, null))
            .findAny()
            .orElseThrow();
    var exporter = new Exporter();
    runner
        .withConfiguration(AutoConfigurations.of(metrics))
        .withBean(Exporter.class, () -> exporter, bean -> bean.setDestroyMethodName(""))
        .withBean(MemoryCluster.class, () -> cluster)
        .run(context -> {
          Lease job =
              context
                  .getBean(FencepostClient.class)
                  .hold("job", HoldOptions.defaults().withAtMost(Duration.ofHours(1)));
          CompletableFuture.delayedExecutor(500, MILLISECONDS).execute(job::close);
        });
    assertThat(exporter.released).isOne();
  }

  @Test
  void aBeanThatIsOlderThanTheClientCanStillResign() {
    var leader = new Leader();
    runner
        .withBean(Leader.class, () -> leader)
        .withBean(MemoryCluster.class, () -> cluster)
        .run(context -> leader.lease = context.getBean(FencepostClient.class).elect("leader"));
    assertThat(leader.resigned).isTrue();
  }

  @Test
  void workThatOutlastsTheTimeoutIsLostButNotReleased() {
    runner
        .withPropertyValues("spring.lifecycle.timeout-per-shutdown-phase=100ms")
        .withBean(FencepostClient.class, () -> cluster.client())
        .run(context -> {
          Lease lease = context.getBean(FencepostClient.class).hold("job");
          context.close();
          assertThatThrownBy(lease::check)
              .isInstanceOf(LeaseLostException.class)
              .hasMessageContaining("shutdown");
          assertThatThrownBy(() -> cluster.client().hold("job"))
              .isInstanceOf(NotAcquiredException.class);
        });
  }

  @Test
  void aPauseEndsNoLease() {
    runner
        .withPropertyValues("spring.lifecycle.timeout-per-shutdown-phase=0s")
        .withBean(MemoryCluster.class, () -> cluster)
        .run(context -> {
          try (Lease lease = context.getBean(FencepostClient.class).hold("job")) {
            context.stop();
            context.start();
            lease.check();
          }
        });
  }

  @Test
  void aClientWithoutADestroyMethodStaysOpen() throws Exception {
    try (var shared = cluster.client();
        Lease lease = shared.hold("job")) {
      runner
          .withBean(FencepostClient.class, () -> shared, bean -> bean.setDestroyMethodName(""))
          .run(context -> assertThat(context).hasNotFailed());
      lease.check();
    }
  }
}
