package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;
import fencepost.guard.FencingTokens;
import fencepost.guard.Sequencer;
import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;

/**
 * The exclusive side of a shared lock, which the client renews until it is closed or lost. All
 * methods are thread-safe.
 *
 * <p>Pass it to a fenced transaction. It has no single token and no headers, because one mark would
 * not refuse a stale holder of the other side.
 */
public final class ExclusiveLease implements AutoCloseable, FencingTokens {
  @JsonProperty private final String name;
  @JsonProperty private final Lease lease;

  ExclusiveLease(String name, Lease lease) {
    this.name = name;
    this.lease = lease;
  }

  /** Returns the name of the shared lock. */
  public String name() {
    return name;
  }

  /**
   * Returns the token with each of the lock's 257 resources, sorted by resource. In plain SQL,
   * raise all their marks, in this order and in one transaction.
   */
  @Override
  public List<Sequencer> sequencers() {
    List<String> resources = new SharedLockNames(name).all();
    return resources.stream()
        .map(resource -> new Sequencer(lease.token(), resource, lease.sequencer().issuer()))
        .toList();
  }

  /** Throws {@link LeaseLostException} if the lock is lost or closed. It makes no call. */
  public void check() {
    lease.check();
  }

  /** Runs the callback once when the lock is lost, like {@link Lease#onLost}. */
  public void onLost(Consumer<? super LeaseLostException> callback) {
    lease.onLost(callback);
  }

  /** Returns the time that is left, like {@link Lease#remaining}. */
  public Duration remaining() {
    return lease.remaining();
  }

  /** Runs the callback once when the time runs out, like {@link Lease#onRunningOut}. */
  public Notice onRunningOut(Duration notice, Runnable callback) {
    return lease.onRunningOut(notice, callback);
  }

  /** Moves the maximum to this long from now, like {@link Lease#moveAtMost}. */
  public void moveAtMost(Duration atMost) {
    lease.moveAtMost(atMost);
  }

  /** Reports that the work has failed, like {@link Lease#markFailed}. */
  public void markFailed() {
    lease.markFailed();
  }

  /**
   * Releases the lock, as {@link Lease#close} does.
   *
   * @throws LeaseLostException if the lock was lost or revoked before this call
   */
  @Override
  public void close() {
    lease.close();
  }

  void endMinimum() {
    Lease.endMinimum(List.of(lease));
  }

  @Override
  public String toString() {
    return "ExclusiveLease[name=" + name + ", lease=" + lease + "]";
  }
}
