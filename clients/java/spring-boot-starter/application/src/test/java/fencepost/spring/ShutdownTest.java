package fencepost.spring;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import fencepost.client.ClientClosedException;
import fencepost.client.FencepostClient;
import fencepost.client.Lease;
import fencepost.client.MemoryCluster;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.task.TaskSchedulingAutoConfiguration;
import org.springframework.boot.task.SimpleAsyncTaskSchedulerBuilder;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

/** The executors are older than the client, so Spring alone would destroy them after it. */
class ShutdownTest {
  static class AwaitingPool {
    @Bean
    ThreadPoolTaskExecutor executor() {
      var executor = new ThreadPoolTaskExecutor();
      executor.setWaitForTasksToCompleteOnShutdown(true);
      executor.setAwaitTerminationSeconds(60);
      return executor;
    }
  }

  /** Spring Boot declares this bean if virtual threads are on. */
  static class ThreadPerTask {
    @Bean
    SimpleAsyncTaskScheduler scheduler(SimpleAsyncTaskSchedulerBuilder builder) {
      return builder.build();
    }
  }

  @Test
  void aTaskOfAnAwaitingPoolKeepsItsLock() {
    assertTaskKeepsItsLock(AwaitingPool.class, "spring.lifecycle.timeout-per-shutdown-phase=1ms");
  }

  @Test
  void aTaskOfTheSchedulerForVirtualThreadsKeepsItsLock() {
    assertTaskKeepsItsLock(ThreadPerTask.class);
  }

  private static void assertTaskKeepsItsLock(Class<?> executor, String... properties) {
    new ApplicationContextRunner()
        .withConfiguration(
            AutoConfigurations.of(
                FencepostAutoConfiguration.class, TaskSchedulingAutoConfiguration.class))
        .withUserConfiguration(executor)
        .withPropertyValues(properties)
        .withBean(MemoryCluster.class, () -> MemoryCluster.isolated())
        .run(context -> {
          FencepostClient client = context.getBean(FencepostClient.class);
          Lease lease = client.hold("job");
          var started = new CountDownLatch(1);
          var lost = new CompletableFuture<Boolean>();
          lease.onLost(loss -> lost.complete(true));
          Runnable task =
              () -> {
                started.countDown();
                lost.completeOnTimeout(false, 500, MILLISECONDS).join();
                lease.close();
              };
          var result = CompletableFuture.runAsync(task, context.getBean(Executor.class));
          assertThat(started.await(60, SECONDS)).isTrue();

          context.close();
          assertThat(result).isCompleted();
          assertThatThrownBy(() -> client.hold("job")).isInstanceOf(ClientClosedException.class);
        });
  }
}
