package fencepost.client;

import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.LoadBalancerProvider;
import io.grpc.LoadBalancerRegistry;
import io.grpc.ManagedChannel;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.EventLoopGroup;
import io.grpc.netty.shaded.io.netty.channel.socket.nio.NioSocketChannel;
import io.grpc.netty.shaded.io.netty.util.concurrent.DefaultThreadFactory;
import io.grpc.stub.MetadataUtils;
import java.net.InetSocketAddress;

/**
 * Opens channels to nodes.
 *
 * <p>It does not rely on the files in META-INF/services. Several jars of gRPC have files of the
 * same name there, and a tool that merges jars keeps only one.
 *
 * <p>The client has its own event loop. An OutOfMemoryError can end a loop, and gRPC never replaces
 * one of its shared loops. They also run code of the application, which may block.
 */
final class NettyChannels implements Channels {
  private final Credentials credentials;
  volatile EventLoopGroup loop;
  private volatile int generation;
  private boolean closed;

  NettyChannels(ClientOptions options) {
    credentials = new Credentials(options);
    registerPickFirst();
    loop = newLoop();
    // Loads the classes now. For a DNS name, this would count towards the first call's timeout.
    open("localhost:1", "127.0.0.1:1").shutdownNow();
  }

  private static void registerPickFirst() {
    LoadBalancerRegistry registry = LoadBalancerRegistry.getDefaultRegistry();
    if (registry.getProvider("pick_first") == null) {
      try {
        registry.register(
            Class.forName("io.grpc.internal.PickFirstLoadBalancerProvider")
                .asSubclass(LoadBalancerProvider.class)
                .getConstructor()
                .newInstance());
      } catch (ReflectiveOperationException e) {
        throw new IllegalStateException("the class path lacks a part of grpc-core", e);
      }
    }
  }

  // The successor of this class is missing if the application uses an older gRPC.
  @SuppressWarnings("deprecation")
  private static EventLoopGroup newLoop() {
    var group =
        new io.grpc.netty.shaded.io.netty.channel.nio.NioEventLoopGroup(
            1, new DefaultThreadFactory("fencepost-network", true));
    try {
      group.execute(() -> {}); // starts the thread
      return group;
    } catch (RuntimeException | Error e) {
      group.shutdownGracefully(0, 0, SECONDS);
      throw e;
    }
  }

  @Override
  public ManagedChannel open(String endpoint, String address) {
    int colon = address.lastIndexOf(':');
    var socket =
        new InetSocketAddress(
            address.substring(0, colon), Integer.parseInt(address.substring(colon + 1)));
    return NettyChannelBuilder.forAddress(socket, credentials.channel())
        .eventLoopGroup(loop)
        .channelType(NioSocketChannel.class, InetSocketAddress.class)
        .overrideAuthority(endpoint)
        .intercept(MetadataUtils.newAttachHeadersInterceptor(credentials.headers()))
        .disableRetry()
        .disableServiceConfigLookUp()
        .keepAliveTime(10, SECONDS) // too slow for a failover, but it replaces dead connections
        .directExecutor()
        .build();
  }

  @Override
  public int generation() {
    if (loop.isShuttingDown()) {
      replaceLoop();
    }
    return generation;
  }

  private synchronized void replaceLoop() {
    if (loop.isShuttingDown() && !closed) {
      loop = newLoop();
      generation++;
    }
  }

  @Override
  public void reloadCredentials() {
    credentials.reload();
  }

  @Override
  public synchronized void close() {
    closed = true;
    // The channels need the loop until they have closed their sockets.
    loop.shutdownGracefully(1, 5, SECONDS);
  }
}
