package fencepost.spring;

import fencepost.client.ClientOptions;
import fencepost.client.FencepostClient;
import fencepost.client.Listener;
import fencepost.client.MemoryCluster;
import fencepost.guard.MarksTable;
import fencepost.guard.SpringGuard;
import fencepost.shedlock.FencepostLockProvider;
import io.micrometer.core.instrument.MeterRegistry;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.ReactiveTransactionManager;
import org.springframework.transaction.TransactionManager;

/** Declares the client, the guard, ShedLock's provider and metrics, unless the application does. */
@AutoConfiguration(
    afterName = {
      // Spring Boot 3
      "org.springframework.boot.actuate.autoconfigure.metrics.CompositeMeterRegistryAutoConfiguration",
      "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration",
      // Spring Boot 4
      "org.springframework.boot.micrometer.metrics.autoconfigure.CompositeMeterRegistryAutoConfiguration",
      "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration"
    })
@EnableConfigurationProperties(FencepostProperties.class)
@Import({Boot3Health.class, Boot4Health.class})
public final class FencepostAutoConfiguration {
  FencepostAutoConfiguration() {}

  @Bean
  @ConditionalOnMissingBean
  ClientOptions fencepostClientOptions(FencepostProperties properties, ListenerBeans listeners) {
    return properties.toOptions().listener(listeners.all);
  }

  @Bean
  @ConditionalOnMissingBean
  FencepostClient fencepostClient(ClientOptions options, ObjectProvider<MemoryCluster> clusters) {
    MemoryCluster cluster = clusters.getIfAvailable();
    return cluster == null ? FencepostClient.create(options) : cluster.client(options);
  }

  @Bean
  @ConditionalOnMissingBean(LockProvider.class)
  @ConditionalOnSingleCandidate(FencepostClient.class)
  FencepostLockProvider fencepostLockProvider(FencepostClient client) {
    return new FencepostLockProvider(client);
  }

  @Bean
  @ConditionalOnMissingBean
  MarksTable fencepostMarksTable(FencepostProperties properties) {
    return properties.guard().toMarksTable();
  }

  @Bean
  SchedulerWait fencepostSchedulerWait(Environment environment) {
    return new SchedulerWait(Binder.get(environment));
  }

  @Bean
  static ClientShutdown fencepostClientShutdown(ApplicationContext context) {
    return new ClientShutdown(context);
  }

  @Bean
  static ListenerBeans fencepostListenerBeans(ObjectProvider<Listener> listeners) {
    return new ListenerBeans(listeners);
  }

  @Bean
  static SettingsLog fencepostSettingsLog(Environment environment) {
    return new SettingsLog(environment);
  }

  @Bean
  @ConditionalOnClass(name = "net.javacrumbs.shedlock.spring.ExtendedLockConfigurationExtractor")
  static UnlockedJobs fencepostUnlockedJobs(ApplicationContext context) {
    return new UnlockedJobs(context);
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(JdbcTemplate.class)
  static class GuardConfiguration {
    /** Is lazy, so that an unsupported manager, such as JTA's, fails only users of the guard. */
    @Bean
    @Lazy
    @ConditionalOnMissingBean
    @ConditionalOnSingleCandidate(PlatformTransactionManager.class)
    SpringGuard fencepostGuard(PlatformTransactionManager manager, MarksTable table) {
      return new SpringGuard(manager, table);
    }

    /** Conditions see only the declared type of a bean, which can be the marker interface. */
    @Bean
    @Lazy
    @ConditionalOnMissingBean({
      SpringGuard.class,
      PlatformTransactionManager.class,
      ReactiveTransactionManager.class
    })
    @ConditionalOnSingleCandidate(TransactionManager.class)
    SpringGuard fencepostGuardOfAnyManager(TransactionManager manager, MarksTable table) {
      return new SpringGuard((PlatformTransactionManager) manager, table);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(MeterRegistry.class)
  static class MetricsConfiguration {
    @Bean
    @ConditionalOnMissingBean(name = "fencepostMetrics")
    @ConditionalOnSingleCandidate(MeterRegistry.class)
    Listener fencepostMetrics(MeterRegistry registry) {
      return new MetricsListener(registry);
    }

    @Bean
    MetricsShutdown fencepostMetricsShutdown(ApplicationContext context) {
      return new MetricsShutdown(context);
    }
  }
}
