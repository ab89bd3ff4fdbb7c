package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import com.fasterxml.jackson.annotation.JsonProperty;
import fencepost.guard.FencingTokens;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/**
 * Locks that are held together. If one is lost, the group is lost, but the client renews the others
 * until it is closed. All methods are thread-safe.
 */
public final class LeaseGroup implements AutoCloseable, FencingTokens {
  @JsonProperty private final List<Lease> leases;

  LeaseGroup(List<Lease> leases) {
    this.leases = List.copyOf(leases);
    this.leases.forEach(lease -> lease.isInGroup = true);
  }

  /**
   * Returns the leases, sorted by resource. Present each token to the mark of its own resource, in
   * this order and in one transaction.
   */
  public List<Lease> leases() {
    return leases;
  }

  @Override
  public List<Sequencer> sequencers() {
    return leases.stream().map(Lease::sequencer).toList();
  }

  /** Returns the lease of a resource. Throws {@link InvalidArgumentException} if there is none. */
  public Lease lease(String resource) {
    return leases.stream()
        .filter(lease -> lease.resource().equals(resource))
        .findFirst()
        .orElseThrow(
            () -> new InvalidArgumentException("resource", resource + " is not part of this hold"));
  }

  /** Throws {@link LeaseLostException} if any lease is lost or closed. It makes no call. */
  public void check() {
    leases.forEach(Lease::check);
  }

  /**
   * Like {@link Lease#moveAtMost}, for all leases.
   *
   * @throws LeaseLostException if any lease is lost
   */
  public void moveAtMost(Duration atMost) {
    check();
    leases.forEach(lease -> lease.moveAtMost(atMost));
  }

  /** Like {@link Lease#markFailed}, for all leases. */
  public void markFailed() {
    // This loop needs no memory, because a full heap may be the failure.
    for (int i = 0; i < leases.size(); i++) {
      leases.get(i).markFailed();
    }
  }

  /** Like {@link Lease#onLost}: runs the callback once, for the first lease that is lost. */
  public void onLost(Consumer<? super LeaseLostException> callback) {
    required("callback", callback);
    var reported = new AtomicBoolean();
    for (Lease lease : leases) {
      lease.onLost(loss -> {
        if (!reported.getAndSet(true)) {
          callback.accept(loss);
        }
      });
    }
  }

  /** Returns the shortest {@link Lease#remaining} of the leases. */
  public Duration remaining() {
    return leases.stream().map(Lease::remaining).min(Duration::compareTo).orElseThrow();
  }

  /** Like {@link Lease#onRunningOut}: runs the callback once, for the first lease that runs out. */
  public Notice onRunningOut(Duration notice, Runnable callback) {
    return Notice.register(leases, notice, callback);
  }

  /**
   * Releases all locks, as {@link Lease#close} does.
   *
   * @throws LeaseLostException if any lease was lost, revoked or taken over before this call
   */
  @Override
  public void close() {
    Lease.closeAll(leases);
  }

  void endMinimum() {
    Lease.endMinimum(leases);
  }

  @Override
  public String toString() {
    return leases.toString();
  }
}
