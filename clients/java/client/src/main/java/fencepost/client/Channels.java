package fencepost.client;

import io.grpc.ManagedChannel;
import java.time.InstantSource;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** Where the channels of a client come from: the network, or a {@link MemoryCluster}. */
interface Channels {
  /** The address is an IP address and a port. The endpoint is the name that TLS verifies. */
  ManagedChannel open(String endpoint, String address);

  /** Returns whether the channels ignore their addresses. */
  default boolean isInMemory() {
    return false;
  }

  /** Returns a number that changes when all earlier channels have become useless. */
  default int generation() {
    return 0;
  }

  /** Completes when the network thread, if it is known, has done the work that it has now. */
  default Future<?> caughtUp() {
    return CompletableFuture.completedFuture(null);
  }

  /** Returns whether the network thread is, or has just been, late with its work. */
  default boolean isBehind() {
    return false;
  }

  /** Returns the clock for the age of streams, which includes a suspend. */
  default InstantSource wallClock() {
    return InstantSource.system();
  }

  /** Reads the files of the credentials again, for later channels. It may block. */
  default void reloadCredentials(Consumer<String> warn) {}

  /** Uses a changed access token at once, because a node has refused the old one. It may block. */
  default void reloadToken(Consumer<String> warn) {}

  /** Returns a number that changes when later channels get other credentials. */
  default int credentialsVersion() {
    return 0;
  }

  default void close() {}
}
