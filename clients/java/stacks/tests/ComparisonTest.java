package fencepost.stacks.tests;

import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A block stores what the stack's own transaction stores, or the guard says why it cannot. */
@Timeout(value = 300, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ComparisonTest {
  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb"})
  void hibernate(String driver) throws Exception {
    try (var customers = new Customers(driver)) {
      Comparison.compare(() -> new JpaComparison(customers));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb"})
  void springWithJpa(String driver) throws Exception {
    try (var customers = new Customers(driver)) {
      Comparison.compare(() -> new SpringJpaComparison(customers));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb"})
  void springWithMyBatisAndJdbc(String driver) throws Exception {
    try (var stack = new MyBatis(driver)) {
      Comparison.compare(() -> new MyBatisComparison(stack));
    }
  }
}
