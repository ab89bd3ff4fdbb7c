package fencepost.spring;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import fencepost.client.ClientOptions;
import fencepost.client.Event;
import fencepost.client.FencepostClient;
import fencepost.client.Lease;
import fencepost.client.Listener;
import fencepost.client.MemoryCluster;
import fencepost.guard.ForeignTokenException;
import fencepost.guard.MarksTable;
import fencepost.guard.Sequencer;
import fencepost.guard.SpringGuard;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionManager;

class BeansTest {
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final SingleConnectionDataSource database =
      new SingleConnectionDataSource("jdbc:h2:mem:", true);
  private final PlatformTransactionManager manager = new DataSourceTransactionManager(database);
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(FencepostAutoConfiguration.class))
          .withBean(SingleConnectionDataSource.class, () -> database)
          .withBean(MemoryCluster.class, () -> cluster);

  @Test
  void theProviderUsesAMemoryClusterAndTheProperties() {
    var job = new LockConfiguration(Instant.now(), "job", Duration.ofHours(1), Duration.ZERO);
    runner
        .withPropertyValues("fencepost.holder=billing")
        .run(context -> {
          var lock = context.getBean(LockProvider.class).lock(job).orElseThrow();
          assertThat(cluster.client().holders("job").next().orElseThrow().holder())
              .contains("billing:");
          lock.unlock();
        });
  }

  @Test
  void theGuardHasTheTableAndTheIssuer() {
    var jdbc = new JdbcTemplate(database);
    jdbc.execute(new MarksTable("MARKS").createSql("h2"));
    runner
        .withBean(PlatformTransactionManager.class, () -> manager)
        .withPropertyValues("fencepost.guard.table=MARKS", "fencepost.guard.issuer=prod")
        .run(context -> {
          SpringGuard guard = context.getBean(SpringGuard.class);
          try (Lease lease = context.getBean(FencepostClient.class).hold("a")) {
            assertThatThrownBy(() -> guard.fenced(lease, () -> {}))
                .isInstanceOf(ForeignTokenException.class);
          }
          guard.fenced(new Sequencer(7, "a", Optional.of("prod")), () -> {});
          assertThat(jdbc.queryForObject("SELECT token FROM MARKS", Long.class)).isEqualTo(7);
        });
  }

  @Test
  void anEmptyIssuerFailsTheStart() {
    runner
        .withPropertyValues("fencepost.guard.issuer=")
        .run(context -> assertThat(context).getFailure().hasMessageContaining("issuer"));
  }

  @Test
  void anUnsupportedManagerFailsOnlyUsersOfTheGuard() {
    Class<?>[] interfaces = {PlatformTransactionManager.class};
    var unsupported =
        (PlatformTransactionManager)
            Proxy.newProxyInstance(
                getClass().getClassLoader(),
                interfaces,
                (proxy, method, arguments) -> method.invoke(manager, arguments));
    runner
        .withBean(PlatformTransactionManager.class, () -> unsupported)
        .run(context -> {
          assertThat(context).hasNotFailed();
          assertThatThrownBy(() -> context.getBean(SpringGuard.class))
              .hasMessageContaining("JpaTransactionManager");
        });
  }

  @Test
  void severalCandidatesGetNoGuardAndNoProvider() {
    runner
        .withBean("a", PlatformTransactionManager.class, () -> manager)
        .withBean("b", PlatformTransactionManager.class, () -> manager)
        .withBean("c", FencepostClient.class, () -> cluster.client())
        .withBean("d", FencepostClient.class, () -> cluster.client())
        .run(context ->
            assertThat(context)
                .doesNotHaveBean(SpringGuard.class)
                .doesNotHaveBean(LockProvider.class));
  }

  @Test
  void theBeansOfTheApplicationTakePrecedence() {
    runner
        .withBean(PlatformTransactionManager.class, () -> manager)
        .withBean(SimpleMeterRegistry.class)
        .withBean(ClientOptions.class, ClientOptions::defaults)
        .withBean("client", FencepostClient.class, () -> cluster.client())
        .withBean(LockProvider.class, () -> job -> Optional.empty())
        .withBean(MarksTable.class, () -> new MarksTable())
        .withBean(SpringGuard.class, () -> new SpringGuard(manager))
        .withBean("fencepostMetrics", Listener.class, () -> event -> {})
        .run(context ->
            assertThat(context)
                .hasSingleBean(ClientOptions.class)
                .hasSingleBean(FencepostClient.class)
                .hasSingleBean(LockProvider.class)
                .hasSingleBean(MarksTable.class)
                .hasSingleBean(SpringGuard.class)
                .hasSingleBean(Listener.class));
  }

  @Test
  void aListenerThatThrowsHidesNoEventFromTheOthers() {
    var heard = new CountDownLatch(2);
    Listener throwing =
        event -> {
          if (event.kind() == Event.Kind.ACQUIRED) {
            heard.countDown();
            throw new IllegalStateException("expected by the test");
          }
        };
    runner
        .withBean("a", Listener.class, () -> throwing)
        .withBean("b", Listener.class, () -> throwing::onEvent)
        .run(context -> {
          context.getBean(FencepostClient.class).hold("a").close();
          assertThat(heard.await(60, SECONDS)).isTrue();
        });
  }

  /** Needs the client, and uses it before the start is complete. */
  static class Audit implements Listener {
    private final List<Event.Kind> heard = new CopyOnWriteArrayList<>();

    Audit(FencepostClient client) throws Exception {
      client.hold("a").close();
    }

    @Override
    public void onEvent(Event event) {
      heard.add(event.kind());
    }
  }

  @Test
  void aListenerHearsEachKindOfClientThatItInjects() {
    for (var application :
        List.of(
            runner,
            runner.withBean(ClientOptions.class, ClientOptions::defaults),
            runner.withBean(FencepostClient.class, () -> cluster.client()))) {
      application
          .withBean(Audit.class)
          .run(context -> {
            Audit audit = context.getBean(Audit.class);
            context.close();
            assertThat(audit.heard).containsExactly(Event.Kind.ACQUIRED, Event.Kind.RELEASED);
          });
    }
  }

  @Test
  void aListenerThatIsAlsoInTheOptionsHearsEachEventOnce() {
    var heard = new CopyOnWriteArrayList<Event>();
    Listener listener = heard::add;
    runner
        .withBean(Listener.class, () -> listener)
        .withBean(ClientOptions.class, () -> ClientOptions.defaults().listener(listener))
        .run(context -> context.getBean(FencepostClient.class).hold("a").close());
    assertThat(heard).hasSize(2);
  }

  @Test
  void aManagerMayHaveTheTypeOfTheMarkerInterface() {
    runner
        .withBean(TransactionManager.class, () -> manager)
        .run(context -> assertThat(context.getBean(SpringGuard.class)).isNotNull());
  }
}
