package fencepost.spring;

import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import net.javacrumbs.shedlock.spring.ExtendedLockConfigurationExtractor;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ReflectionUtils.MethodFilter;

/** Warns of each {@code @SchedulerLock} that has no effect, because ShedLock is not enabled. */
final class UnlockedJobs implements BeanPostProcessor {
  private static final System.Logger LOG = System.getLogger("fencepost.spring");

  private final boolean enabled;

  /** Spring creates some beans for each request. */
  private final Set<Class<?>> checked = ConcurrentHashMap.newKeySet();

  UnlockedJobs(ListableBeanFactory beans) {
    // @EnableSchedulerLock declares this bean in both of its modes.
    enabled =
        beans.getBeanNamesForType(ExtendedLockConfigurationExtractor.class, true, false).length > 0;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    Class<?> type = AopProxyUtils.ultimateTargetClass(bean);
    if (!enabled && checked.add(type)) {
      MethodFilter isJob =
          method -> AnnotatedElementUtils.hasAnnotation(method, SchedulerLock.class);
      for (Method job : MethodIntrospector.selectMethods(type, isJob)) {
        LOG.log(
            Level.WARNING,
            "the job {0}.{1} runs without a lock: add @EnableSchedulerLock to a configuration",
            name,
            job.getName());
      }
    }
    return bean;
  }
}
