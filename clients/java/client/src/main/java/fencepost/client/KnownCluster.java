package fencepost.client;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.AskedAt;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import io.grpc.Status;
import java.util.Collection;
import java.util.Map;

/**
 * The cluster that a client belongs to. Tokens of two clusters must never be mixed.
 *
 * <p>Another cluster id means that the endpoints are wrong, or that the cluster lost its disks and
 * was formed anew. The client follows a new cluster only if the old one no longer answers, the
 * issuer is the same, and the new tokens are higher.
 */
final class KnownCluster {
  /** How long a client with a required cluster believes in a conflict before it asks again. */
  static final long CONFLICT_MS = 1_000;

  private static final int TOKEN_TERM_SHIFT = 16;
  private static final String PINNED_ADVICE =
      "; if the cluster was created again, see \"Pinned applications\" in"
          + " docs/repairing-a-cluster.md";

  private final String requiredId;
  private volatile ResponseHeader newest = ResponseHeader.getDefaultInstance();
  private volatile boolean verified;
  private long lastToken;

  /** Whether another cluster has answered the first survey late, and no survey has passed since. */
  private volatile boolean disputed;

  /**
   * When to ask again after a survey has found a node outside the required cluster. Null before
   * that, and once a survey has passed.
   */
  private volatile Deadline conflict;

  /** The {@link System#nanoTime} at which another cluster ended the verification. */
  private long doubtedNanos;

  KnownCluster(String requiredId) {
    this.requiredId = requiredId;
  }

  /** Returns the id, which is empty before the first contact. */
  String id() {
    return newest.getClusterId();
  }

  String issuer() {
    return newest.getIssuer();
  }

  /** Returns whether the options name the cluster of this response. */
  boolean isRequired(ResponseHeader header) {
    return header.getClusterId().equals(requiredId);
  }

  /** Records whether a node belongs to another cluster than the required one. */
  void noteOrigin(Node node, ResponseHeader header) {
    if (requiredId != null && !header.getClusterId().isEmpty()) {
      node.isForeign = !isRequired(header);
      if (node.isForeign) {
        node.suspectForeignConnection();
      }
    }
  }

  /** Returns the end of an error about a node outside the required cluster, and otherwise "". */
  static String adviceFor(Node node) {
    return node.isForeign ? PINNED_ADVICE : "";
  }

  /** With a required cluster, renewals and cleanup continue despite a conflict. */
  boolean needsVerification(Call<?, ?> call) {
    return !verified && (requiredId == null || call.avoidsOtherClusters());
  }

  boolean isVerified() {
    return verified;
  }

  boolean isDisputed() {
    return disputed;
  }

  /**
   * Returns whether a survey must hear every node, because one was in another cluster at the first
   * contact. After a later conflict, any node of the known cluster suffices.
   */
  boolean needsAllReplies() {
    return disputed || (conflict != null && id().isEmpty());
  }

  boolean hasRecentConflict() {
    Deadline recent = conflict;
    return recent != null && !recent.hasPassed();
  }

  /** Compares a response to the first survey that came after the decision. */
  synchronized void acceptLate(ResponseHeader header) {
    if (!header.getClusterId().equals(id())) {
      disputed = true;
      verified = false;
    }
  }

  synchronized AskedAt askedAt() {
    return AskedAt.newBuilder()
        .setClusterId(id())
        .setAppliedIndex(newest.getAppliedIndex())
        .build();
  }

  synchronized void sawToken(long token) {
    lastToken = Math.max(lastToken, token);
  }

  /** Returns whether a response is from this cluster. One from another makes it unverified. */
  synchronized boolean accept(ResponseHeader header) {
    if (!header.getClusterId().equals(id())) {
      if (verified && !header.getClusterId().isEmpty()) {
        verified = false;
        doubtedNanos = System.nanoTime();
      }
      return false;
    }
    if (header.getAppliedIndex() > newest.getAppliedIndex()) {
      newest = header;
    }
    return true;
  }

  /** Returns whether a node of another cluster counts. At an outdated address, it does not. */
  synchronized boolean isConfirmed(Node node) {
    return id().isEmpty() || disputed || node.isListedSince(doubtedNanos);
  }

  /** Decides on a cluster, given the status of each member that answers (at least one). */
  synchronized void verify(Map<Node, StatusResponse> statuses) {
    ResponseHeader first = statuses.values().iterator().next().getHeader();
    String expected = requiredId == null ? first.getClusterId() : requiredId;
    statuses.forEach((node, status) -> {
      String id = status.getHeader().getClusterId();
      if (!id.equals(expected)) {
        conflict = requiredId == null ? null : Deadline.after(CONFLICT_MS);
        throw new CallFailedException(
            Status.FAILED_PRECONDITION,
            "different clusters: %s belongs to cluster %s, not to %s%s"
                .formatted(node, id, expected, requiredId == null ? "" : PINNED_ADVICE));
      }
    });
    if (!expected.equals(id())) {
      if (!id().isEmpty()) {
        checkSuccessor(first, statuses.values());
      }
      newest = first;
    }
    for (StatusResponse status : statuses.values()) {
      accept(status.getHeader());
      sawToken(status.getLastToken());
    }
    disputed = false;
    conflict = null;
    verified = true;
  }

  private void checkSuccessor(ResponseHeader header, Collection<StatusResponse> statuses) {
    long tokensAbove =
        statuses.stream()
            .filter(status -> status.getFloor() != 0 || status.getLastToken() != 0)
            .mapToLong(status -> status.getFloor() + (status.getTerm() << TOKEN_TERM_SHIFT))
            .max()
            .orElseThrow(() ->
                new CallFailedException(
                    Status.UNAVAILABLE, "the new cluster issues no tokens yet"));
    if (!header.getIssuer().equals(newest.getIssuer()) || tokensAbove <= lastToken) {
      throw new CallFailedException(
          Status.FAILED_PRECONDITION,
          "cluster %s cannot replace cluster %s: it has another issuer or lower tokens"
              .formatted(header.getClusterId(), id()));
    }
  }
}
