package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.guard.FencingTokens;
import fencepost.guard.ForeignTokenException;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import fencepost.v1.GuardOuterClass.AdmitRequest;
import fencepost.v1.GuardOuterClass.AdmitResponse;
import io.grpc.Status;
import java.util.List;

/**
 * Presents tokens to the cluster's guard register.
 *
 * @param once whether a token at the mark is stale
 */
record GuardRegister(Calls calls, boolean once) {
  void admit(FencingTokens tokens) throws InterruptedException {
    List<Sequencer> sequencers = required("tokens", tokens).sequencers();
    List<AdmitRequest> requests = sequencers.stream().map(this::request).toList();
    if (requests.isEmpty()) {
      throw new InvalidArgumentException("tokens", "must not be empty");
    }
    if (SharedLockNames.hasExclusiveLease(sequencers)) {
      throw new InvalidArgumentException(
          "tokens",
          "of an exclusive holder must raise all their marks at once: use a fenced transaction");
    }
    for (int i = 0; i < requests.size(); i++) {
      try {
        send(requests.get(i));
      } catch (FencepostException e) {
        e.setEffect(e.canHaveHadEffect() || i > 0);
        throw e;
      }
    }
  }

  private AdmitRequest request(Sequencer token) {
    if (required("tokens", token).issuer().isEmpty()) {
      throw new InvalidArgumentException("issuer", "is missing: name it in the token");
    }
    return AdmitRequest.newBuilder()
        .setIssuer(token.issuer().get())
        .setResource(token.resource())
        .setToken(token.token())
        .setOnce(once)
        .build();
  }

  private void send(AdmitRequest request) throws InterruptedException {
    var call = new Call<>(Rpc.ADMIT, () -> request, Deadline.after(calls.timeoutMs));
    if (once) {
      // A second copy could find the token used by the first, so that one gets the whole timeout.
      call.backoff = new Backoff(calls.timeoutMs);
      call.retry = failure -> failure.isRetryable() && !call.canHaveHadEffect;
    }
    AdmitResponse response = calls.run(call).response();
    switch (response.getOutcomeCase()) {
      case ADMITTED -> {}
      case STALE ->
          throw new StaleTokenException(request.getToken(), response.getStale().getRequired());
      case FOREIGN ->
          throw new ForeignTokenException(
              request.getIssuer(), response.getForeign().getExpectedIssuer());
      case AHEAD -> {
        String message = "token " + request.getToken() + " was never issued: ";
        var failure =
            new CallFailedException(
                Status.FAILED_PRECONDITION, message + response.getAhead().getAdvice());
        failure.setEffect(false);
        throw failure;
      }
      default -> throw new CallFailedException(Status.INTERNAL, "Admit has an unknown outcome");
    }
  }
}
