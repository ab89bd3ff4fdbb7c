package fencepost.spring;

import fencepost.client.FencepostClient;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Executor;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.task.SimpleAsyncTaskSchedulerCustomizer;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;

/**
 * Lets tasks end before a client closes and releases their locks.
 *
 * <p>Spring first stops the web server and most executors, and waits for their work. It then
 * destroys the beans, which closes the clients. An executor with {@code await-termination} waits
 * only when it is destroyed, and Spring does not know that its tasks need a client.
 */
final class ShutdownOrder
    implements ApplicationListener<ContextClosedEvent>, SimpleAsyncTaskSchedulerCustomizer {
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
    Binder settings = Binder.get(context.getEnvironment());
    if (!settings
        .bind("spring.task.scheduling.shutdown.await-termination", Boolean.class)
        .isBound()) {
      Duration timeout =
          settings
              .bind("spring.lifecycle.timeout-per-shutdown-phase", Duration.class)
              .orElse(PHASE_TIMEOUT);
      scheduler.setTaskTerminationTimeout(timeout.toMillis());
    }
  }
}
