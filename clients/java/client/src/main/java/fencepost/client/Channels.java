package fencepost.client;

import io.grpc.ManagedChannel;

/** Where the channels of a client come from: the network, or a {@link MemoryCluster}. */
interface Channels {
  /** The address is an IP address and a port. The endpoint is the name that TLS verifies. */
  ManagedChannel open(String endpoint, String address);

  /** Returns a number that changes when all earlier channels have become useless. */
  default int generation() {
    return 0;
  }

  /** Uses the newest certificates for later channels. */
  default void reloadCredentials() {}

  default void close() {}
}
