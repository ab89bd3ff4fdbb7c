package fencepost.client;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.Granted;
import fencepost.v1.IssuerOuterClass.LeftHow;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import fencepost.v1.IssuerOuterClass.WithdrawResponse;
import io.grpc.Status;
import java.util.Optional;

/**
 * One hold, from its first Acquire until it has a lease that it can rely on or has left the queue.
 */
final class Acquisition {
  /** A grant from the queue must be claimed within 2 s, which is time for several attempts. */
  private static final long CLAIM_ATTEMPT_MS = 500;

  /** The caller has given up, and should not wait for another whole timeout. */
  private static final long WITHDRAW_MS = 5_000;

  private final Transport transport;
  private final LeaseKeeper keeper;
  private final HoldOptions options;
  private final Deadline waitEnd;
  private final Deadline deadline;
  private final AcquireRequest.Builder request;

  /** When the first attempt of the current request id was sent. Null if a new id is needed. */
  private Moment firstSent;

  Acquisition(
      Transport transport,
      LeaseKeeper keeper,
      String resource,
      String holder,
      HoldOptions options) {
    this.transport = transport;
    this.keeper = keeper;
    this.options = options;
    request =
        AcquireRequest.newBuilder().setResource(resource).setHolder(holder).setTtlMs(options.ttlMs);
    waitEnd = Deadline.after(options.waitMs);
    deadline = Deadline.after(Limits.longestWaitMs(options.waitMs) + transport.timeoutMs);
  }

  Lease run() throws NotAcquiredException, InterruptedException {
    try {
      do {
        Optional<Lease> lease = acquire();
        if (lease.isPresent()) {
          keeper.add(lease.get());
          return lease.get();
        }
      } while (!deadline.hasPassed());
      throw tooSlow();
    } catch (InterruptedException | RuntimeException e) {
      withdraw();
      throw e;
    }
  }

  /** Follows one request id to its outcome. An empty result means to start again. */
  private Optional<Lease> acquire() throws NotAcquiredException, InterruptedException {
    firstSent = null;
    AcquireResponse response;
    try {
      response =
          transport.call(Rpc.ACQUIRE, this::nextAttempt, Transport.ATTEMPT_MS, deadline).response();
    } catch (CallFailedException e) {
      if (e.code() != Status.Code.ABORTED) {
        throw e;
      }
      // TOO_OLD: the next request needs a newer log position.
      transport.inspect(request.getResource(), deadline);
      return Optional.empty();
    }
    if (response.hasGranted()) {
      return claim(response.getHeader(), response.getGranted());
    }
    if (response.hasHeld() || response.getLeft().getHow() == LeftHow.LEFT_HOW_WAITED_OUT) {
      throw new NotAcquiredException(request.getResource(), response.getHeld().getHolder());
    }
    if (response.getLeft().getHow() == LeftHow.LEFT_HOW_DETACHED
        || response.getEnded().getHow() == EndedHow.ENDED_HOW_EXPIRED) {
      return Optional.empty();
    }
    throw ended(
        response.hasLeft()
            ? "the request was removed from the queue"
            : Lease.describe(response.getEnded()));
  }

  /** Retries differ only in their number. With another wait, the node would refuse the id. */
  private AcquireRequest nextAttempt() {
    if (firstSent == null) {
      request
          .setRequestId(Identities.requestId())
          .setAskedAt(transport.cluster.askedAt())
          .setWaitMs(waitEnd.remainingMs())
          .setAttempt(0);
      firstSent = transport.now();
    }
    return request.setAttempt(request.getAttempt() + 1).build();
  }

  /** Turns a grant into a lease. It renews first if the grant is old or its age is unknown. */
  private Optional<Lease> claim(ResponseHeader header, Granted granted)
      throws InterruptedException {
    RenewItem grant = item(granted);
    transport.cluster.sawToken(grant.getToken());
    // The age is read afterwards, because loading the classes of the first lease takes time.
    var lease =
        new Lease(
            transport,
            keeper,
            header,
            grant,
            options,
            new Interval(firstSent, granted.getLeaseMs()));
    if (!granted.getAfterWait()
        && !granted.getReplayed()
        && firstSent.elapsedMs() < options.ttlMs / 3) {
      return Optional.of(lease);
    }
    do {
      var reply =
          transport.call(
              Rpc.RENEW,
              RenewRequest.newBuilder().addItems(grant)::build,
              CLAIM_ATTEMPT_MS,
              deadline);
      RenewOutcome outcome = LeaseKeeper.outcome(reply.response(), 0);
      if (outcome.getEnded().getHow() == EndedHow.ENDED_HOW_EXPIRED
          || !header.getClusterId().equals(transport.cluster.id())) {
        return Optional.empty();
      }
      if (!outcome.hasRenewed()) {
        throw ended(Lease.describe(outcome.getEnded()));
      }
      var validity = new Interval(reply.sent(), outcome.getRenewed().getLeaseMs());
      if (validity.safeMs() > 0) {
        return Optional.of(new Lease(transport, keeper, header, grant, options, validity));
      }
    } while (!deadline.hasPassed());
    throw tooSlow();
  }

  private void withdraw() {
    if (request.getAttempt() == 0) {
      return;
    }
    var withdrawal =
        WithdrawRequest.newBuilder()
            .setResource(request.getResource())
            .setHolder(request.getHolder())
            .setRequestId(request.getRequestId())
            .setAttempt(request.getAttempt())
            .setAskedAt(request.getAskedAt());
    transport
        .cleanUp(
            Rpc.WITHDRAW,
            withdrawal::build,
            Deadline.after(Math.min(WITHDRAW_MS, transport.timeoutMs)))
        .filter(WithdrawResponse::hasGranted)
        .ifPresent(
            response ->
                transport.release(
                    item(response.getGranted()), Deadline.after(transport.timeoutMs)));
  }

  /** The item has no TTL: renewals have no order, so a delayed one must not change it. */
  private RenewItem item(Granted granted) {
    return RenewItem.newBuilder()
        .setResource(request.getResource())
        .setHolder(request.getHolder())
        .setToken(granted.getToken().getValue())
        .build();
  }

  private CallFailedException ended(String reason) {
    return new CallFailedException(
        Status.FAILED_PRECONDITION, "cannot hold " + request.getResource() + ": " + reason);
  }

  private CallFailedException tooSlow() {
    return new CallFailedException(
        Status.DEADLINE_EXCEEDED,
        "no grant of " + request.getResource() + " arrived in time: use a longer TTL or timeout");
  }
}
