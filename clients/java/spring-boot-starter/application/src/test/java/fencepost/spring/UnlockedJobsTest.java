package fencepost.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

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

  @Test
  void warnsOfEachJobUnlessShedLockIsEnabled() {
    var log = new StringBuffer();
    Logger logger = Logger.getLogger("fencepost.spring");
    logger.setFilter(entry -> log.append(new SimpleFormatter().formatMessage(entry)).isEmpty());
    try {
      runner.withUserConfiguration(Enabled.class).run(app -> assertThat(app).hasNotFailed());
      assertThat(log).doesNotContain("without a lock");
      runner.run(app -> app.getAutowireCapableBeanFactory().initializeBean(new Jobs(), "jobs"));
      assertThat(log).containsOnlyOnce("the job jobs.addInterest runs without a lock");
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
