package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;

/**
 * Sends the first renewals of grants. When a holder of thousands of locks dies, its waiters get
 * them all at once. With one call each, they would miss the 2 s for a claim, and fill the
 * connection that the regular renewals need. So only a few claims have calls of their own, and the
 * others share calls.
 *
 * <p>A shared call is only a shortcut. If it fails, each claim makes its own, and so gets its own
 * error.
 */
final class Claims {
  static final int OWN_CALLS_MAX = 16;

  /** With more than one, a call that is stuck at a dead node does not delay all later claims. */
  private static final int SHARED_CALLS_MAX = 4;

  /** A grant from the queue must be claimed within 2 s, which is time for several attempts. */
  private static final long ATTEMPT_MS = 500;

  /** The outcome of a claim, and when the attempt that received it was sent. */
  record Result(RenewOutcome outcome, Moment sent) {}

  /** The result is empty if the shared call has failed. */
  private record Claim(RenewItem grant, CompletableFuture<Optional<Result>> result) {}

  private final Calls calls;
  private final Semaphore ownCalls = new Semaphore(OWN_CALLS_MAX);
  private final Semaphore sharedCalls = new Semaphore(SHARED_CALLS_MAX);
  private final BlockingQueue<Claim> unsent = new LinkedBlockingQueue<>();

  Claims(Calls calls) {
    this.calls = calls;
  }

  Result claim(Hold hold, RenewItem grant, Deadline deadline) throws InterruptedException {
    if (ownCalls.tryAcquire()) {
      try {
        return claimAlone(hold, grant, deadline);
      } finally {
        ownCalls.release();
      }
    }
    Optional<Result> shared =
        claimTogether(grant, Math.min(calls.timeoutMs, deadline.remainingMs() / 2));
    return shared.isPresent() ? shared.get() : claimAlone(hold, grant, deadline);
  }

  /**
   * Gives the claim of an early grant only one attempt, because no node reports its waiter
   * meanwhile. The result is empty after a failure.
   */
  Optional<Result> claimBriefly(Hold hold, RenewItem grant, Deadline deadline)
      throws InterruptedException {
    if (!ownCalls.tryAcquire()) {
      return claimTogether(grant, ATTEMPT_MS);
    }
    try {
      var call = newCall(hold, grant, deadline);
      call.retry = failure -> false;
      return Optional.of(run(call));
    } catch (CallFailedException e) {
      return Optional.empty();
    } finally {
      ownCalls.release();
    }
  }

  private Result claimAlone(Hold hold, RenewItem grant, Deadline deadline)
      throws InterruptedException {
    return run(newCall(hold, grant, deadline));
  }

  private static Call<RenewRequest, RenewResponse> newCall(
      Hold hold, RenewItem grant, Deadline deadline) {
    var call = new Call<>(Rpc.RENEW, RenewRequest.newBuilder().addItems(grant)::build, deadline);
    call.mayStream = true;
    call.candidate = hold.candidate;
    call.afterOutage = hold::noteOutage;
    return call.urgent(Lane.IMMEDIATE, ATTEMPT_MS);
  }

  private Result run(Call<RenewRequest, RenewResponse> call) throws InterruptedException {
    var reply = calls.run(call);
    return new Result(Renewer.outcome(reply.response(), 0), reply.sent());
  }

  private Optional<Result> claimTogether(RenewItem grant, long waitMs) throws InterruptedException {
    var claim = new Claim(grant, new CompletableFuture<>());
    try {
      unsent.add(claim);
      startSharedCall();
      return claim.result.get(waitMs, MILLISECONDS);
    } catch (ExecutionException | TimeoutException e) {
      return Optional.empty();
    } finally {
      claim.result.complete(Optional.empty());
    }
  }

  private void startSharedCall() {
    if (!unsent.isEmpty()
        && sharedCalls.tryAcquire()
        && !calls.threads.tryWork(this::makeSharedCall)) {
      sharedCalls.release();
      for (Claim claim = unsent.poll(); claim != null; claim = unsent.poll()) {
        claim.result.complete(Optional.empty());
      }
    }
  }

  private void makeSharedCall() {
    var batch = new ArrayList<Claim>();
    try {
      unsent.drainTo(batch, Renewer.RENEW_ITEMS_MAX);
      var call = new Call<>(Rpc.RENEW, () -> request(batch), Deadline.after(calls.timeoutMs));
      var reply = calls.run(call.urgent(Lane.IMMEDIATE, ATTEMPT_MS));
      for (int i = 0; i < batch.size(); i++) {
        var result = new Result(Renewer.outcome(reply.response(), i), reply.sent());
        batch.get(i).result.complete(Optional.of(result));
      }
    } catch (InterruptedException | FencepostException | CancellationException e) {
      batch.forEach(claim -> claim.result.complete(Optional.empty()));
    } finally {
      sharedCalls.release();
      startSharedCall();
    }
  }

  /** Removes the claims whose callers have left: a renewal would keep their resources locked. */
  private static RenewRequest request(List<Claim> batch) {
    batch.removeIf(claim -> claim.result.isDone());
    if (batch.isEmpty()) {
      throw new CancellationException();
    }
    return RenewRequest.newBuilder().addAllItems(batch.stream().map(Claim::grant).toList()).build();
  }
}
