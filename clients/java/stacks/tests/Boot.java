package fencepost.stacks.tests;

import java.util.List;
import org.junit.jupiter.api.function.Executable;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.stereotype.Repository;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** What the Spring Boot applications of the tests share. */
@EnableAutoConfiguration
class Boot {
  /** Runs code in each kind of {@code @Transactional} method. Its exceptions are translated. */
  @Repository
  @Transactional(rollbackFor = Exception.class)
  static class Service {
    public void required(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional
    public void committingCheckedExceptions(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(propagation = Propagation.NESTED)
    public void nested(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void requiresNew(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(propagation = Propagation.SUPPORTS)
    public void supports(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(readOnly = true)
    public void readOnly(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(readOnly = true, propagation = Propagation.REQUIRES_NEW)
    public void readOnlyRequiresNew(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(readOnly = true, propagation = Propagation.NOT_SUPPORTED)
    public void readOnlyNotSupported(Executable code) throws Throwable {
      code.execute();
    }

    @Transactional(propagation = Propagation.NEVER)
    public void withoutProxy(Executable code) throws Throwable {
      required(code);
    }
  }

  @Bean
  Service service() {
    return new Service();
  }

  /** Settings have the form name=value. */
  static ConfigurableApplicationContext start(
      Database database, List<Class<?>> beans, String... settings) {
    return new SpringApplicationBuilder(Boot.class)
        .sources(beans.toArray(Class<?>[]::new))
        .properties(
            "spring.main.banner-mode=off",
            "spring.main.web-application-type=none",
            "logging.level.root=off",
            "spring.flyway.enabled=false",
            "spring.datasource.hikari.minimum-idle=1",
            "spring.datasource.url=" + database.url())
        .properties(settings)
        .run();
  }
}
