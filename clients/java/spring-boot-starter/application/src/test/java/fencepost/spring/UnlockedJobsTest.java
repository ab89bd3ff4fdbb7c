package fencepost.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

class UnlockedJobsTest {
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(FencepostAutoConfiguration.class))
          .withBean("jobs", Jobs.class);

  static class Jobs {
    @SchedulerLock(name = "interest")
    public void addInterest() {}
  }

  @EnableSchedulerLock(defaultLockAtMostFor = "10m")
  static class Enabled {}

  static class ScheduledJobs {
    @Scheduled(cron = "${report.cron:0 0 * * * *}")
    @SchedulerLock(name = "report")
    public void report() {}
  }

  static class RepeatedJobs {
    @Scheduled(cron = "-")
    @Scheduled(fixedDelay = 3_600_000)
    @SchedulerLock(name = "report")
    public void report() {}
  }

  @EnableScheduling
  static class Scheduling {}

  @Test
  void theStartFailsIfSpringWouldScheduleAJobWithoutItsLock() {
    for (Class<?> jobs : List.of(ScheduledJobs.class, RepeatedJobs.class)) {
      runner
          .withUserConfiguration(Scheduling.class)
          .withBean("scheduled", jobs)
          .run(app ->
              assertThat(app)
                  .getFailure()
                  .hasMessageContainingAll("scheduled.report", "add @EnableSchedulerLock"));
    }
  }

  @Test
  void anApplicationStartsIfItsJobIsLockedOrNotScheduled() {
    var withoutScheduling = runner.withBean(ScheduledJobs.class);
    var scheduling = withoutScheduling.withUserConfiguration(Scheduling.class);
    for (ApplicationContextRunner each :
        List.of(
            withoutScheduling,
            scheduling.withPropertyValues("report.cron=-"),
            scheduling.withUserConfiguration(Enabled.class))) {
      each.run(app -> assertThat(app).hasNotFailed());
    }
  }

  @Test
  void warnsOfAMethodWithoutAScheduleUnlessShedLockIsEnabled() {
    var log = new StringBuffer();
    Logger logger = Logger.getLogger("fencepost.spring");
    logger.setFilter(entry -> log.append(new SimpleFormatter().formatMessage(entry)).isEmpty());
    try {
      runner.withUserConfiguration(Enabled.class).run(app -> assertThat(app).hasNotFailed());
      assertThat(log).doesNotContain("without a lock");
      runner.run(app -> app.getAutowireCapableBeanFactory().initializeBean(new Jobs(), "jobs"));
      assertThat(log).containsOnlyOnce("the job jobs.addInterest would run without a lock");
    } finally {
      logger.setFilter(null);
    }
  }

  @Test
  void anApplicationMayExcludeShedLockForSpring() {
    runner
        .withClassLoader(new FilteredClassLoader("net.javacrumbs.shedlock.spring"))
        .run(app -> assertThat(app).doesNotHaveBean(UnlockedJobs.class));
  }
}
