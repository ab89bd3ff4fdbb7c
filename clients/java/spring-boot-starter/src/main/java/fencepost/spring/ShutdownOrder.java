package fencepost.spring;

import fencepost.client.FencepostClient;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Executor;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.task.SimpleAsyncTaskSchedulerCustomizer;
import org.springframework.boot.task.ThreadPoolTaskSchedulerCustomizer;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * Lets tasks end before a client closes and releases their locks.
 *
 * <p>Spring first stops the web server and most executors, and waits for their work. It then
 * destroys the beans, which closes the clients. An executor with {@code await-termination} waits
 * only when it is destroyed, and Spring does not know that its tasks need a client.
 */
final class ShutdownOrder
    implements ApplicationListener<ContextClosedEvent>,
        SimpleAsyncTaskSchedulerCustomizer,
        ThreadPoolTaskSchedulerCustomizer {
  private static final String AWAIT = "spring.task.scheduling.shutdown.await-termination";

  /** Spring Boot's default. */
  private static final Duration PHASE_TIMEOUT = Duration.ofSeconds(30);

  private final ConfigurableApplicationContext context;

  ShutdownOrder(ConfigurableApplicationContext context) {
    this.context = context;
  }

  /** Makes executors depend on clients. At the start, that could be a circular dependency. */
  @Override
  public void onApplicationEvent(ContextClosedEvent event) {
    if (event.getApplicationContext() != context) {
      return;
    }
    for (String client : context.getBeanNamesForType(FencepostClient.class, false, false)) {
      for (Class<?> type : List.of(Executor.class, TaskScheduler.class)) {
        for (String executor : context.getBeanNamesForType(type, false, false)) {
          context.getBeanFactory().registerDependentBean(client, executor);
        }
      }
    }
  }

  @Override
  public boolean supportsAsyncExecution() {
    return false;
  }

  /** By default, the scheduler for virtual threads would not wait for cron and fixed-rate jobs. */
  @Override
  public void customize(SimpleAsyncTaskScheduler scheduler) {
    missingWait().ifPresent(wait -> scheduler.setTaskTerminationTimeout(wait.toMillis()));
  }

  /** With {@code await-termination} but no period, this scheduler would not wait at all. */
  @Override
  public void customize(ThreadPoolTaskScheduler scheduler) {
    if (settings().bind(AWAIT, Boolean.class).orElse(false)) {
      missingWait().ifPresent(wait -> scheduler.setAwaitTerminationMillis(wait.toMillis()));
    }
  }

  /** Returns how long to wait for jobs, unless the application has set this or turned it off. */
  private Optional<Duration> missingWait() {
    Binder settings = settings();
    boolean hasPeriod = settings.bind(AWAIT + "-period", Duration.class).isBound();
    if (settings.bind(AWAIT, Boolean.class).map(awaits -> !awaits || hasPeriod).orElse(false)) {
      return Optional.empty();
    }
    return Optional.of(
        settings
            .bind("spring.lifecycle.timeout-per-shutdown-phase", Duration.class)
            .orElse(PHASE_TIMEOUT));
  }

  private Binder settings() {
    return Binder.get(context.getEnvironment());
  }
}
