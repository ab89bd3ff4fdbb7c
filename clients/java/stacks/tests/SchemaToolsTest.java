package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.SpringGuard;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;

/** Flyway creates the table of marks, and Hibernate's schema tool leaves it alone. */
@Timeout(300)
class SchemaToolsTest {
  private static List<String> columns(Database database) throws SQLException {
    var columns = new ArrayList<String>();
    try (Connection connection = database.connect();
        var rows = connection.createStatement().executeQuery("SELECT * FROM fencing_marks")) {
      var table = rows.getMetaData();
      for (int i = 1; i <= table.getColumnCount(); i++) {
        columns.add(
            table.getColumnName(i) + " " + table.getColumnTypeName(i) + table.getPrecision(i));
      }
    }
    return columns;
  }

  @ParameterizedTest
  @CsvSource({
    "postgresql, SHOW idle_in_transaction_session_timeout, 30s",
    "mariadb&sessionVariables=idle_transaction_timeout=30, SELECT @@idle_transaction_timeout, 30",
    "mysql&sessionVariables=wait_timeout=40, SELECT @@wait_timeout, 40"
  })
  void setUpLimitsTheIdleTime(String driver, String query, String limit, @TempDir Path project)
      throws Exception {
    Database database = Database.withoutMarks(driver);
    var settings = new ArrayList<>(Readme.migration(database, project));
    settings.add("spring.datasource.hikari.max-lifetime=30000");
    try (var context =
        Boot.start(database, List.of(JpaBeans.class), settings.toArray(String[]::new))) {
      var guard = new SpringGuard(context.getBean(PlatformTransactionManager.class));
      var jdbc = new JdbcTemplate(context.getBean(DataSource.class));
      assertEquals(
          limit, guard.fencedCall(token(1), () -> jdbc.queryForObject(query, String.class)));
      // When the pool starts, it replaces a lifetime below its minimum with 30 minutes.
      assertEquals(30_000, context.getBean(HikariDataSource.class).getMaxLifetime());
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb", "sqlite"})
  void marksSurviveEachMode(String driver, @TempDir Path project) throws Exception {
    Database database = Database.withoutMarks(driver);
    List<String> expected = columns(Database.create(driver));
    List<String> flyway = Readme.migration(database, project);
    long mark = 0;
    for (String mode : List.of("validate", "update", "create-drop")) {
      var settings = new ArrayList<>(flyway);
      settings.add("spring.jpa.hibernate.ddl-auto=" + mode);
      try (var context =
          Boot.start(database, List.of(JpaBeans.class), settings.toArray(String[]::new))) {
        assertEquals(mark, database.mark());
        var guard = new SpringGuard(context.getBean(PlatformTransactionManager.class));
        guard.fenced(token(++mark), () -> {});
      }
      assertEquals(mark, database.mark());
      assertEquals(expected, columns(database));
    }
    assertThrows(SQLException.class, database::balance, "Hibernate has dropped its own tables");
  }
}
