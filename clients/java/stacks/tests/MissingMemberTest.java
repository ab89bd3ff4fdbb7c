package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.Locale;
import java.util.jar.JarFile;
import org.apache.ibatis.session.ExecutorType;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The guard skips no check silently if a library has renamed a member. */
@Timeout(120)
class MissingMemberTest {
  private static final String CLASS_PATH = System.getProperty("java.class.path");

  @TempDir Path classes;

  /** The application: two fenced transactions. */
  public static void main(String[] arguments) throws Exception {
    try (var stack = new MyBatis("postgresql")) {
      MyBatis.Balance balance = stack.mapper(ExecutorType.SIMPLE);
      for (int i = 0; i < 2; i++) {
        stack.required(() -> {
          balance.get();
          stack.guard.fenced(token(5), () -> balance.set(balance.get() + 1));
        });
      }
      assertEquals(102, stack.database.balance());
    }
  }

  /** Copies the library's classes that mention the member, with its name in upper case. */
  private void rename(String library, String member) throws Exception {
    String file =
        Arrays.stream(CLASS_PATH.split(File.pathSeparator))
            .filter(path -> path.contains("/" + library))
            .findFirst()
            .orElseThrow();
    try (var jar = new JarFile(file)) {
      for (var entry : Collections.list(jar.entries())) {
        var bytes = new String(jar.getInputStream(entry).readAllBytes(), ISO_8859_1);
        if (bytes.contains(member)) {
          Path copy = classes.resolve(entry.getName());
          Files.createDirectories(copy.getParent());
          Files.writeString(
              copy, bytes.replace(member, member.toUpperCase(Locale.ROOT)), ISO_8859_1);
        }
      }
    }
  }

  private String run(int expectedStatus) throws Exception {
    String path = classes + File.pathSeparator + CLASS_PATH;
    Process process =
        new ProcessBuilder("java", "-XX:TieredStopAtLevel=1", "-cp", path, getClass().getName())
            .redirectErrorStream(true)
            .start();
    var output = new String(process.getInputStream().readAllBytes(), ISO_8859_1);
    assertEquals(expectedStatus, process.waitFor(), output);
    return output;
  }

  @Test
  void supportedLibrariesCauseNoWarning() throws Exception {
    String output = run(0);
    assertFalse(output.contains("the guard"), output);
  }

  @ParameterizedTest
  @CsvSource({"postgresql, getTransactionState", "spring-tx, savepointRollback"})
  void warnsOnce(String library, String member) throws Exception {
    rename(library, member);
    String output = run(0);
    assertEquals(1, output.lines().filter(line -> line.contains(member)).count(), output);
  }

  @Test
  void refusesAMyBatisWhoseCacheItCannotClear() throws Exception {
    rename("mybatis-spring", "getSqlSession");
    String output = run(1);
    assertTrue(output.contains("the guard needs MyBatis's SqlSession.clearCache"), output);
  }
}
