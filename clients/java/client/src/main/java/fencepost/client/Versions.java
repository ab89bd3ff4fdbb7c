package fencepost.client;

import java.util.Objects;
import java.util.ServiceConfigurationError;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * Explains the errors of jars that do not fit together. Maven chooses a version for each of gRPC's
 * jars separately. Many mixtures work, so the client refuses none in advance.
 */
final class Versions {
  static final String REMEDY =
      "; the class path seems to mix versions of gRPC, protobuf or fencepost: import"
          + " io.grpc:grpc-bom 1.84.1 or newer, use protobuf-java 3.25 or newer, and give all"
          + " fencepost artifacts one version";

  /** A chain of causes can be a cycle. */
  private static final int CAUSES_MAX = 32;

  private Versions() {}

  /** Runs code that loads the classes of these libraries. */
  static <T> T load(Supplier<T> code) {
    try {
      return code.get();
    } catch (LinkageError | ServiceConfigurationError e) {
      throw new IllegalStateException("cannot load the client: " + e + REMEDY, e);
    }
  }

  /** Returns whether a missing class or member has caused the error, which may be null. */
  static boolean isMismatch(Throwable error) {
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
        .limit(CAUSES_MAX)
        .anyMatch(cause ->
            cause instanceof IncompatibleClassChangeError
                || cause instanceof ClassNotFoundException);
  }
}
