package fencepost.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import fencepost.client.CallFailedException;
import fencepost.client.FencepostClient;
import fencepost.client.MemoryCluster;
import fencepost.client.NotAcquiredException;
import fencepost.guard.MarksTable;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.test.util.ReflectionTestUtils;

@Timeout(120)
class MonitoringTest {
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(FencepostAutoConfiguration.class))
          .withBean(MemoryCluster.class, () -> cluster);

  @Test
  void anOutageHasItsOwnSeriesAndIsUnhealthy() {
    var registry = new SimpleMeterRegistry();
    runner
        .withBean(MeterRegistry.class, () -> registry)
        .withPropertyValues("fencepost.timeout=1s", "management.health.fencepost.enabled=true")
        .run(context -> {
          var client = context.getBean(FencepostClient.class);
          Object indicator = context.getBean("fencepostHealthIndicator");
          cluster.occupy("job");
          assertThatThrownBy(() -> client.hold("job")).isInstanceOf(NotAcquiredException.class);
          assertThat(health(indicator)).startsWith("UP");
          cluster.setAvailable(false);
          assertThatThrownBy(() -> client.hold("job")).isInstanceOf(CallFailedException.class);
          assertThat(health(indicator)).startsWith("DOWN");
        });
    assertThat(List.of("busy", "unavailable", "other"))
        .map(reason ->
            registry.get("fencepost.client.not.acquired").tag("reason", reason).counter().count())
        .containsExactly(1.0, 1.0, 0.0);
  }

  private static String health(Object indicator) {
    return ReflectionTestUtils.invokeMethod(indicator, "health").toString();
  }

  @Test
  void theHealthIndicatorIsOffByDefault() {
    runner.run(context -> assertThat(context).doesNotHaveBean("fencepostHealthIndicator"));
  }

  private static String logOf(ApplicationContextRunner application) {
    var lines = new CopyOnWriteArrayList<String>();
    Logger log = Logger.getLogger("fencepost.spring");
    log.setFilter(entry -> !lines.add(new SimpleFormatter().formatMessage(entry)));
    try {
      application.run(context -> assertThat(context).hasNotFailed());
    } finally {
      log.setFilter(null);
    }
    return String.join("\n", lines);
  }

  @Test
  void theLogHasTheSettingsAndUnknownKeysButNoSecret() {
    String log =
        logOf(
            runner.withPropertyValues(
                "fencepost.issuer=prod",
                "fencepost.guard.tabel=a",
                "fencepost.access-token=secret",
                "fencepost.accessTokenFile=secret",
                "fencepost.single_calls=true",
                "fencepost.endpoints[0]=a.invalid:1",
                "fencepost.timeout=7s"));
    assertThat(log)
        .contains(
            "[fencepost.access-token, fencepost.guard.tabel, fencepost.issuer]", "issuer=(any)")
        .containsOnlyOnce("timeout=7000ms")
        .doesNotContain("secret");
  }

  @Test
  void aBeanThatIgnoresTheIssuerIsNamed() {
    var pinned = runner.withPropertyValues("fencepost.guard.issuer=prod");
    assertThat(logOf(pinned)).doesNotContain("ignore");
    assertThat(logOf(pinned.withBean("marks", MarksTable.class, () -> new MarksTable())))
        .contains("marks ignores fencepost.guard");
  }

  @Test
  void variablesOfTheClientAndOfKubernetesAreKnown() {
    var environment = new StandardEnvironment();
    Map<String, Object> variables =
        Map.of(
            "FENCEPOST_CLUSTER_ID",
            "",
            "FENCEPOST_GUARD_ISSUER",
            "",
            "FENCEPOST_ENDPOINTS_0",
            "",
            "FENCEPOST_SERVICE_HOST",
            "",
            "FENCEPOST_PORT_7100_TCP",
            "",
            "FENCEPOST_ENDPOINT",
            "");
    environment
        .getPropertySources()
        .addFirst(new SystemEnvironmentPropertySource("systemEnvironment", variables));
    assertThat(UnknownProperties.find(environment)).containsExactly("fencepost.endpoint");
  }
}
