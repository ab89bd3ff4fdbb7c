package fencepost.stacks.tests;

import org.springframework.context.annotation.Bean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;

/** Limits Spring Boot to the two entities, although the package has more. */
class JpaBeans {
  @Bean
  PersistenceManagedTypes entities() {
    return PersistenceManagedTypes.of(Account.class.getName(), Entry.class.getName());
  }
}
