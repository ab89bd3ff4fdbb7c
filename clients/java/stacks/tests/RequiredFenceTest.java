package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Flyway runs the output of {@code --require-fence} as it is. */
@Timeout(120)
class RequiredFenceTest {
  @TempDir Path migrations;
  private Database database;
  private int version = 1;

  /** Applies the script, and in the same migration a statement that needs the search path. */
  private void migrate(String template, String... flags) throws Exception {
    var command = new ArrayList<>(List.of(System.getenv("FENCEPOST_BINARY"), "guard", "sql"));
    command.addAll(List.of("--dialect", "postgres", "--guard-table", "fencing_marks"));
    command.addAll(List.of("--require-fence", "accounts", "--resource", template));
    command.addAll(List.of(flags));
    Process process =
        new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    var script = new String(process.getInputStream().readAllBytes(), UTF_8);
    assertEquals(0, process.waitFor());
    version++;
    Files.writeString(
        migrations.resolve("V" + version + "__fence.sql"),
        script + "INSERT INTO entries VALUES (" + version + ", 1);\n");
    Flyway.configure()
        .dataSource(database.url(), "postgres", "")
        .locations("filesystem:" + migrations)
        .baselineOnMigrate(true)
        .load()
        .migrate();
    assertEquals(version - 1, database.entries());
  }

  private void forgetTheCall() throws SQLException {
    database.execute("UPDATE accounts SET balance = balance + 1");
  }

  private static void assertUnfenced(Executable write) {
    assertEquals("ZF006", assertThrows(SQLException.class, write).getSQLState());
  }

  @ParameterizedTest
  @ValueSource(strings = {"accounts/{id}", "a:b/100%/${id}", "it's;$$/?/{id}"})
  void forgottenCallIsRefusedUntilTheUndo(String template) throws Exception {
    database = Database.create("postgresql");
    migrate(template, "--observe");
    forgetTheCall();

    migrate(template);
    assertUnfenced(this::forgetTheCall);
    assertUnfenced(() -> database.deposit(token(template.replace("{id}", "2"), 5)));
    database.deposit(token(template.replace("{id}", "1"), 5));
    assertEquals(111, database.balance());

    migrate(template, "--undo");
    forgetTheCall();
    assertEquals(112, database.balance());
  }
}
