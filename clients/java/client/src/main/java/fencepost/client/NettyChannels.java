package fencepost.client;

import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.ChannelCredentials;
import io.grpc.ManagedChannelBuilder;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.EventLoopGroup;
import io.grpc.netty.shaded.io.netty.channel.MultiThreadIoEventLoopGroup;
import io.grpc.netty.shaded.io.netty.channel.nio.NioIoHandler;
import io.grpc.netty.shaded.io.netty.channel.socket.nio.NioSocketChannel;
import io.grpc.netty.shaded.io.netty.util.concurrent.DefaultThreadFactory;
import java.net.InetSocketAddress;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;

/**
 * Opens channels with grpc-netty-shaded.
 *
 * <p>It does not rely on the files in META-INF/services. Several jars of gRPC have files of the
 * same name there, and a tool that merges jars keeps only one.
 *
 * <p>The client has its own event loop. An OutOfMemoryError can end a loop, and gRPC never replaces
 * one of its shared loops. They also run code of the application, which may block.
 */
final class NettyChannels extends NetworkChannels {
  private static final long LAG_MS = 100;
  private static final long LAG_MEMORY_MS = 1_000;

  volatile EventLoopGroup loop;
  private volatile int generation;
  private boolean closed;

  // An empty task that measures the lag of the loop, when it is due, and until when a lag counts.
  private Future<?> marker = super.caughtUp();
  private int markerGeneration;
  private Deadline markerDue = Deadline.after(0);
  private Deadline behind = Deadline.after(0);

  NettyChannels(ClientOptions options) {
    super(options);
    loop = newLoop();
  }

  static void parseTls(ChannelCredentials tls) {
    NettyChannelBuilder.forAddress(InetSocketAddress.createUnresolved("localhost", 1), tls);
  }

  private static EventLoopGroup newLoop() {
    var threads = new DefaultThreadFactory("fencepost-network", true);
    var group = new MultiThreadIoEventLoopGroup(1, threads, NioIoHandler.newFactory());
    try {
      group.execute(() -> {}); // starts the thread
      return group;
    } catch (RuntimeException | Error e) {
      group.shutdownGracefully(0, 0, SECONDS);
      throw e;
    }
  }

  @Override
  ManagedChannelBuilder<?> builder(String address, ChannelCredentials security) {
    int colon = address.lastIndexOf(':');
    var socket =
        new InetSocketAddress(
            address.substring(0, colon), Integer.parseInt(address.substring(colon + 1)));
    return NettyChannelBuilder.forAddress(socket, security)
        .eventLoopGroup(loop)
        .channelType(NioSocketChannel.class);
  }

  @Override
  public int generation() {
    if (loop.isShuttingDown()) {
      replaceLoop();
    }
    return generation;
  }

  @Override
  public Future<?> caughtUp() {
    try {
      return loop.submit(() -> {});
    } catch (RejectedExecutionException e) {
      return super.caughtUp();
    }
  }

  @Override
  public synchronized boolean isBehind() {
    if (markerDue.hasPassed()) {
      if (marker.isDone() || markerGeneration != generation) {
        marker = caughtUp();
        markerGeneration = generation;
        markerDue = Deadline.after(LAG_MS);
      } else {
        behind = Deadline.after(LAG_MEMORY_MS);
      }
    }
    return !behind.hasPassed();
  }

  private synchronized void replaceLoop() {
    if (loop.isShuttingDown() && !closed) {
      loop = newLoop();
      generation++;
    }
  }

  @Override
  public synchronized void close() {
    closed = true;
    // The channels need the loop until they have closed their sockets.
    loop.shutdownGracefully(1, 5, SECONDS);
  }
}
