package fencepost.stacks.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;

import fencepost.client.LeaseGroup;
import fencepost.client.MemoryCluster;
import fencepost.guard.SpringGuard;
import java.sql.SQLException;
import java.util.List;
import java.util.logging.LogManager;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;
import org.springframework.test.context.transaction.AfterTransaction;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Transactional;

/** The guard inside the transaction that Spring's test framework rolls back. */
@SpringJUnitConfig({Boot.class, JpaBeans.class})
@DirtiesContext
@Transactional
class TestTransactionTest {
  private static Database database;

  @Autowired private Accounts accounts;
  @Autowired private PlatformTransactionManager manager;

  @DynamicPropertySource
  static void settings(DynamicPropertyRegistry settings) throws Exception {
    LogManager.getLogManager().reset();
    database = Database.create("postgresql");
    settings.add("spring.datasource.url", database::url);
    settings.add("spring.flyway.enabled", () -> false);
  }

  @Test
  void bothFormsWorkWithUnflushedFixtures() throws Exception {
    var guard = new SpringGuard(manager);
    var fixture = new Account();
    fixture.id = 2;
    Account account = accounts.save(fixture);
    try (var cluster = MemoryCluster.isolated();
        LeaseGroup group = cluster.client().holdAll(List.of("accounts/1", "accounts/2"))) {
      guard.fenced(group, () -> account.balance += 1);
      guard.raiseMark(group.lease("accounts/2"));
      account.balance += 1;
    }
    accounts.flush();
    assertEquals(2, accounts.findById(2L).orElseThrow().balance);
  }

  @AfterTransaction
  void nothingIsCommitted() throws SQLException {
    assertEquals(0, database.mark());
    assertEquals(1, database.number("SELECT COUNT(*) FROM accounts"));
  }
}
