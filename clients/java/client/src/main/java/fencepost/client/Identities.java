package fencepost.client;

import com.google.protobuf.ByteString;
import fencepost.guard.InvalidArgumentException;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Makes holder names and request ids. Two holds with one name would take over each other's lock.
 */
final class Identities {
  /** With the random end, a name has 55 characters. A node may put the caller's name before it. */
  private static final int START_CHARS_MAX = 44;

  /** The caller's name if a node has added it, the start, and the random end of all libraries. */
  private static final Pattern HOLDER = Pattern.compile("(?:[^/]*/)?([^/]+):[0-9a-f]{10}");

  private static final SecureRandom RANDOM = systemRandom();

  private Identities() {}

  static String holder(String start) {
    return cut(start, START_CHARS_MAX) + ":" + HexFormat.of().formatHex(random(5));
  }

  static boolean hasOwner(String holder, String owner) {
    Matcher parts = HOLDER.matcher(holder);
    return parts.matches() && parts.group(1).equals(owner);
  }

  static void checkHolder(String name) {
    checkName("holder", name, 80);
  }

  static void checkOwner(String owner) {
    checkName("owner", owner, START_CHARS_MAX);
    if (owner.contains("/")) {
      throw new InvalidArgumentException("owner", "must not contain a slash");
    }
  }

  private static void checkName(String field, String name, int limit) {
    if (name == null || !name.matches("(?!\\p{Z})[^\\p{Cc}\\p{Cs}]{1," + limit + "}(?<!\\p{Z})")) {
      throw new InvalidArgumentException(
          field,
          "must have 1 to "
              + limit
              + " characters, no control characters, and no whitespace at either end");
    }
  }

  static ByteString requestId() {
    return ByteString.copyFrom(random(16));
  }

  /** Returns {@code user@host:pid}. */
  static String process() {
    String name =
        cut(System.getProperty("user.name", ""), 16)
            + "@"
            + cut(host(), 16)
            + ":"
            + ProcessHandle.current().pid();
    return name.replaceAll("[\\p{C}\\p{Z}]", "");
  }

  /** Avoids InetAddress.getLocalHost, which can wait for DNS. */
  private static String host() {
    try {
      return Files.readAllLines(Path.of("/proc/sys/kernel/hostname")).get(0);
    } catch (IOException e) {
      return System.getenv().getOrDefault("HOSTNAME", "localhost");
    }
  }

  private static String cut(String text, int chars) {
    return text.codePointCount(0, text.length()) <= chars
        ? text
        : text.substring(0, text.offsetByCodePoints(0, chars));
  }

  /** Prefers /dev/urandom. The default takes seeds from /dev/random, which can block. */
  private static SecureRandom systemRandom() {
    try {
      return SecureRandom.getInstance("NativePRNGNonBlocking");
    } catch (NoSuchAlgorithmException e) {
      return new SecureRandom(); // as on Windows
    }
  }

  /**
   * Asks the operating system each time. {@code nextBytes} uses a buffer or a state in this
   * process, so the copies of a snapshot could get the same bytes.
   */
  private static byte[] random(int length) {
    return RANDOM.generateSeed(length);
  }
}
