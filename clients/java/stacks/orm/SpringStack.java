package fencepost.stacks;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.FencedBlock;
import fencepost.guard.FencingTokens;
import fencepost.guard.SpringGuard;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.logging.LogManager;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** An application with {@code @Transactional}, whose JpaTransactionManager has no savepoints. */
final class SpringStack extends OrmStack {
  private final SpringGuard guard;
  private final Service service;

  static class Service {
    @Transactional(rollbackFor = Exception.class)
    void run(FencedBlock<Exception> block) throws Exception {
      block.run();
    }
  }

  @Configuration(proxyBeanMethods = false)
  @EnableTransactionManagement
  @Import(Service.class)
  static class Beans {
    @Bean
    LocalContainerEntityManagerFactoryBean entityManagerFactory() {
      var pool = new HikariDataSource();
      pool.setJdbcUrl(Stack.url());
      pool.setMaximumPoolSize(1);
      var factory = new LocalContainerEntityManagerFactoryBean();
      factory.setDataSource(pool);
      factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
      factory.setManagedTypes(
          PersistenceManagedTypes.of(Account.class.getName(), Entry.class.getName()));
      return factory;
    }

    @Bean
    PlatformTransactionManager transactionManager(EntityManagerFactory factory) {
      return new JpaTransactionManager(factory);
    }
  }

  private SpringStack(ApplicationContext context, EntityManager entityManager) {
    super(entityManager);
    guard = new SpringGuard(context.getBean(PlatformTransactionManager.class));
    service = context.getBean(Service.class);
  }

  /** Runs the commands on standard input. */
  public static void main(String[] args) throws Exception {
    LogManager.getLogManager().reset();
    var context = new AnnotationConfigApplicationContext(Beans.class);
    var factory = context.getBean(EntityManagerFactory.class);
    var shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
    Interpreter.run(new SpringStack(context, shared), "ready");
  }

  @Override
  public void begin(FencedBlock<Exception> block) throws Exception {
    service.run(block);
  }

  @Override
  public void fenced(FencingTokens tokens, FencedBlock<Exception> block) throws Exception {
    guard.fenced(tokens, block);
  }

  @Override
  public void raise(FencingTokens tokens) {
    guard.raiseMark(tokens);
  }
}
