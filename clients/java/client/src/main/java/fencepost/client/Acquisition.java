package fencepost.client;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.Granted;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.LeftHow;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.ResumeResponse;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Status;
import java.util.Optional;

/**
 * One hold, from its first Acquire or Resume until it has a lease that it can rely on or has left
 * the queue.
 */
final class Acquisition {
  private final Hold hold;
  private final Calls calls;
  private final HoldOptions options;
  private final Deadline waitEnd;
  private final Deadline deadline;
  private final AcquireRequest.Builder request;

  /** When the first attempt of the current request id was sent. Null if a new id is needed. */
  private Moment firstSent;

  /** The call for the current request id, while the cluster may have something to give up. */
  private Call<?, ?> call;

  /** The grant of that call, once it is known. */
  private RenewItem grant;

  /** How that grant had ended at its first renewal. */
  private EndedHow endedHow = EndedHow.ENDED_HOW_UNSPECIFIED;

  Acquisition(Hold hold, String resource, HoldOptions options) {
    this(hold, resource, options, Limits.longestWaitMs(options.waitMs));
  }

  /** Outlasts an outage of the given time plus the hold's timeout, even if it does not wait. */
  Acquisition(Hold hold, String resource, HoldOptions options, long outageMs) {
    this.hold = hold;
    this.options = options;
    calls = hold.calls;
    request =
        AcquireRequest.newBuilder()
            .setResource(resource)
            .setHolder(hold.holder)
            .setTtlMs(options.leaseMs())
            .setAcceptsUncommitted(options.waitMs > 0);
    waitEnd = Deadline.after(options.waitMs);
    deadline = Deadline.after(outageMs + hold.timeoutMs);
  }

  Lease run() throws NotAcquiredException, InterruptedException {
    try {
      do {
        Optional<Lease> lease = acquire();
        if (lease.isPresent()) {
          hold.keep(lease.get());
          return lease.get();
        }
        hold.noteOutage("the request has lost its position or its turn");
      } while (!deadline.hasPassed());
      throw tooSlow();
    } catch (InterruptedException | RuntimeException | Error e) {
      giveUp();
      throw e;
    }
  }

  /** Resumes a ticket. It never starts again: an Acquire would let a duplicate enter too. */
  Lease resume(Ticket ticket) throws TicketRefusedException, InterruptedException {
    var resume =
        hold.newCall(Rpc.RESUME, () -> ticket.toResume(calls.cluster, nextAttempt()), deadline);
    call = resume;
    try {
      ResumeResponse response = calls.run(resume).response();
      if (!response.hasGranted()) {
        call = null;
        if (response.hasRefused()) {
          throw TicketRefusedException.of(ticket.resource(), response.getRefused().getHow());
        }
        throw ended("the request was withdrawn");
      }
      Lease lease =
          claim(response.getHeader(), response.getGranted(), true)
              .orElseThrow(() -> TicketRefusedException.of(ticket.resource(), endedHow));
      hold.keep(lease);
      return lease;
    } catch (InterruptedException | RuntimeException | Error e) {
      giveUp();
      throw e;
    }
  }

  /** Follows one request id to its outcome. An empty result means to start again. */
  private Optional<Lease> acquire() throws NotAcquiredException, InterruptedException {
    firstSent = null;
    grant = null;
    AcquireResponse response;
    try {
      response = calls.run(newAcquire()).response();
      while (response.getGranted().getUncommitted()) {
        Optional<Lease> lease = claimEarly(response.getHeader(), response.getGranted());
        if (lease.isPresent()) {
          return lease;
        }
        response = calls.run(repeatedAcquire()).response();
      }
    } catch (CallFailedException e) {
      if (e.code() != Status.Code.ABORTED) {
        throw e;
      }
      // TOO_OLD: the next request needs a newer log position.
      call = null;
      var inspect = InspectRequest.newBuilder().setResource(request.getResource());
      calls.run(hold.newCall(Rpc.INSPECT, inspect::build, deadline));
      return Optional.empty();
    }
    if (response.hasGranted()) {
      return claim(response.getHeader(), response.getGranted(), false);
    }
    call = null;
    if (response.hasHeld() || response.getLeft().getHow() == LeftHow.LEFT_HOW_WAITED_OUT) {
      throw NotAcquiredException.held(request.getResource(), response.getHeld().getHolder(), hold);
    }
    if (response.getLeft().getHow() == LeftHow.LEFT_HOW_DETACHED
        || response.getEnded().getHow() == EndedHow.ENDED_HOW_EXPIRED) {
      return Optional.empty();
    }
    throw ended(
        response.hasLeft()
            ? "the request was removed from the queue"
            : Loss.of(response.getEnded()).description());
  }

  private Call<AcquireRequest, AcquireResponse> newAcquire() {
    var acquire = hold.newCall(Rpc.ACQUIRE, this::nextAttempt, deadline);
    acquire.candidate = hold.candidate;
    call = acquire;
    return acquire;
  }

  /** Continues a request that may be in the queue, as a retry would. */
  private Call<AcquireRequest, AcquireResponse> repeatedAcquire() {
    var acquire = newAcquire();
    acquire.waits = true;
    acquire.canHaveHadEffect = true;
    acquire.mayStream = false;
    return acquire;
  }

  /** Retries differ only in their number. With another wait, the node would refuse the id. */
  private AcquireRequest nextAttempt() {
    if (firstSent == null) {
      if (options.waitMs > 0) {
        waitEnd.postpone(call.postponedMs); // The window's queue does not shorten the wait.
      }
      request
          .setRequestId(Identities.requestId())
          .setAskedAt(calls.cluster.askedAt())
          .setWaitMs(waitEnd.remainingMs())
          .setAttempt(0);
      firstSent = calls.now();
    }
    call.waits = request.getWaitMs() > 0;
    return request.setAttempt(request.getAttempt() + 1).build();
  }

  /**
   * Claims a grant that is not committed yet. An empty result means to repeat the request. The
   * token may never be issued, so after a failure the cleanup withdraws the request.
   */
  private Optional<Lease> claimEarly(ResponseHeader header, Granted granted)
      throws InterruptedException {
    RenewItem early = item(request.getResource(), request.getHolder(), granted);
    Claims.Result claim = calls.claims.claimBriefly(hold, early, deadline).orElse(null);
    if (claim == null || !claim.outcome().hasRenewed()) {
      return Optional.empty();
    }
    var validity = new Interval(claim.sent(), claim.outcome().getRenewed().getLeaseMs());
    if (validity.safeMs() <= 0) {
      return Optional.empty();
    }
    grant = early;
    calls.cluster.sawToken(grant.getToken());
    return Optional.of(new Lease(hold, header, grant, options, validity));
  }

  /** Turns a grant into a lease. It renews first if the grant is short, old or of unknown age. */
  private Optional<Lease> claim(ResponseHeader header, Granted granted, boolean isResume)
      throws InterruptedException {
    grant = item(request.getResource(), request.getHolder(), granted);
    calls.cluster.sawToken(grant.getToken());
    // The age is read afterwards, because loading the classes of the first lease takes time.
    var lease =
        new Lease(hold, header, grant, options, new Interval(firstSent, granted.getLeaseMs()));
    // With a TTL of at most 2 s, a grant from the queue already has its whole lease.
    boolean isShort = granted.getAfterWait() && granted.getLeaseMs() != request.getTtlMs();
    if (!isShort && !granted.getReplayed() && firstSent.elapsedMs() < options.leaseMs() / 3) {
      return Optional.of(lease);
    }
    do {
      Claims.Result claim = calls.claims.claim(hold, grant, deadline);
      RenewOutcome outcome = claim.outcome();
      endedHow = outcome.getEnded().getHow();
      // After a long outage, the cluster may have forgotten that the grant expired.
      if (endedHow == EndedHow.ENDED_HOW_EXPIRED
          || (isResume && !outcome.hasRenewed())
          || outcome.hasUnknown()
          || !header.getClusterId().equals(calls.cluster.id())) {
        if (endedHow == EndedHow.ENDED_HOW_REVOKED) {
          giveUp(); // The grant may wait for its release.
        }
        call = null;
        return Optional.empty();
      }
      if (!outcome.hasRenewed()) {
        throw ended(Loss.of(outcome.getEnded()).description());
      }
      var validity = new Interval(claim.sent(), outcome.getRenewed().getLeaseMs());
      if (validity.safeMs() > 0) {
        return Optional.of(new Lease(hold, header, grant, options, validity));
      }
    } while (!deadline.hasPassed());
    throw tooSlow();
  }

  private void giveUp() {
    if (call == null || !call.canHaveHadEffect) {
      return;
    }
    long retryMs = hold.cleanup.retryMs(options);
    if (grant != null) {
      hold.giveUp(CleanupJob.release(grant, Deadline.after(0), retryMs));
      return;
    }
    var withdrawal =
        WithdrawRequest.newBuilder()
            .setResource(request.getResource())
            .setHolder(request.getHolder())
            .setRequestId(request.getRequestId())
            .setAttempt(request.getAttempt())
            .setAskedAt(request.getAskedAt());
    hold.giveUp(CleanupJob.withdraw(withdrawal.build(), retryMs));
  }

  /** The item has no TTL: renewals have no order, so a delayed one must not change it. */
  static RenewItem item(String resource, String holder, Granted granted) {
    return RenewItem.newBuilder()
        .setResource(resource)
        .setHolder(holder)
        .setToken(granted.getToken().getValue())
        .build();
  }

  private CallFailedException ended(String reason) {
    return CallFailedException.ofEndedRequest(
        "cannot hold " + request.getResource() + ": " + reason);
  }

  private CallFailedException tooSlow() {
    return new CallFailedException(
        Status.DEADLINE_EXCEEDED,
        "no grant of " + request.getResource() + " arrived in time: use a longer TTL or timeout");
  }
}
