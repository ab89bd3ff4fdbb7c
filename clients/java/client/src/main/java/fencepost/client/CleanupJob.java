package fencepost.client;

import fencepost.v1.IssuerOuterClass.Ended;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import fencepost.v1.IssuerOuterClass.WithdrawResponse;
import io.grpc.Status;
import java.util.concurrent.CountDownLatch;
import java.util.function.Supplier;

/** Gives up one request or one grant: by a Withdraw, a Release, or a last renewal. */
final class CleanupJob {
  final String resource;

  /** When the lock has expired anyway. It counts from the creation of the job. */
  final Deadline end;

  final CountDownLatch done = new CountDownLatch(1);

  /** Whether the cluster has answered. A job that the client has given up is done too. */
  volatile boolean succeeded;

  /** What the cluster says about an earlier end of the grant. */
  volatile Ended ended = Ended.getDefaultInstance();

  // The monitor of the cleanup queue guards these.
  boolean running;
  boolean warned;
  long failedNanos;

  /** The message of the last failure, or null. */
  String failure;

  /** The pause after the last attempt, or -1 if its failure is final. */
  long pauseMs;

  private final WithdrawRequest withdrawal;
  private final Deadline keepUntil;

  /** Null until the token is known. */
  private volatile RenewItem grant;

  private volatile boolean attempted;
  private volatile Failover.Detour detour;

  private CleanupJob(
      String resource, WithdrawRequest withdrawal, RenewItem grant, Deadline keepUntil, long ms) {
    this.resource = resource;
    this.withdrawal = withdrawal;
    this.grant = grant;
    this.keepUntil = keepUntil;
    end = Deadline.after(Math.max(ms, keepUntil.remainingMs()));
  }

  /** Leaves the queue, and releases the lock if it was granted. */
  static CleanupJob withdraw(WithdrawRequest request, long retryMs) {
    return new CleanupJob(request.getResource(), request, null, Deadline.after(0), retryMs);
  }

  /** Makes a grant end at the given time, or now if that has passed. */
  static CleanupJob release(RenewItem grant, Deadline keepUntil, long retryMs) {
    return new CleanupJob(grant.getResource(), null, grant, keepUntil, retryMs);
  }

  boolean knowsToken() {
    return grant != null;
  }

  /** Makes one attempt at each call that is still needed. The job is complete if this returns. */
  void attempt(Calls calls, Lane lane, Backoff backoff, Deadline deadline)
      throws InterruptedException {
    var sender = new Sender(calls, lane, backoff, deadline);
    if (grant == null) {
      grant = withdraw(sender);
      if (grant == null) {
        return;
      }
    }
    if (keepUntil.hasPassed()) {
      var request =
          ReleaseRequest.newBuilder()
              .setResource(resource)
              .setHolder(grant.getHolder())
              .setToken(grant.getToken());
      ended = sender.send(Rpc.RELEASE, request::build).getEnded();
    } else {
      ended = Renewer.outcome(sender.send(Rpc.RENEW, this::lastRenewal), 0).getEnded();
    }
  }

  /** Returns the grant that the request has received, or null. */
  private RenewItem withdraw(Sender sender) throws InterruptedException {
    WithdrawResponse response;
    try {
      response = sender.send(Rpc.WITHDRAW, () -> withdrawal);
    } catch (CallFailedException e) {
      if (e.code() == Status.Code.ABORTED) {
        return null; // TOO_OLD: the cluster would remember the id of a live grant.
      }
      throw e;
    }
    return response.hasGranted()
        ? Acquisition.item(resource, withdrawal.getHolder(), response.getGranted())
        : null;
  }

  private RenewRequest lastRenewal() {
    long restMs = Math.max(keepUntil.remainingMs(), Limits.TTL_MIN_MS);
    return RenewRequest.newBuilder().addItems(grant.toBuilder().setTtlMs(restMs)).build();
  }

  private final class Sender {
    private final Calls calls;
    private final Lane lane;
    private final Backoff backoff;
    private final Deadline deadline;

    Sender(Calls calls, Lane lane, Backoff backoff, Deadline deadline) {
      this.calls = calls;
      this.lane = lane;
      this.backoff = backoff;
      this.deadline = deadline;
    }

    <Q, R> R send(Rpc<Q, R> rpc, Supplier<Q> request) throws InterruptedException {
      var call = new Call<>(rpc, request, deadline);
      call.outlastsClosing = true;
      call.lane = lane;
      call.backoff = backoff;
      call.mayStream &= !attempted;
      call.detour = detour;
      attempted = true;
      try {
        return calls.attempt(call).response();
      } finally {
        pauseMs = call.pauseMs;
        detour = call.detour;
      }
    }
  }
}
