package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.gson.Gson;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.EndedHow;
import io.grpc.Status;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

@Timeout(120)
class SerializationTest {
  private static final String TOKEN = "\"token\":\"9007199254740993\"";
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final ObjectMapper jackson = new ObjectMapper();

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Also checks that Jackson can write the exception. */
  private <E extends Exception> E copy(Class<E> type, Executable call) throws Exception {
    E error = assertThrows(type, call);
    String json = jackson.writeValueAsString(new IllegalStateException(error));
    assertEquals(error.getMessage(), jackson.readTree(json).at("/cause/message").asText());
    var bytes = new ByteArrayOutputStream();
    try (var out = new ObjectOutputStream(bytes)) {
      out.writeObject(error);
    }
    var in = new ObjectInputStream(new ByteArrayInputStream(bytes.toByteArray()));
    E copy = type.cast(in.readObject());
    assertEquals(error.toString(), copy.toString());
    return copy;
  }

  @Test
  void leasesAndStatesHaveExactTokens() throws Exception {
    LeaseGroup group = client.holdAll(List.of("r"));
    for (Object value :
        List.of(
            group,
            group.lease("r"),
            client.inspect("r"),
            client.list("r").findFirst().orElseThrow(),
            new ExclusiveLease("r", group.lease("r")))) {
      String json = jackson.writeValueAsString(value);
      assertTrue(json.contains(TOKEN), json);
      assertEquals(jackson.readTree(json), jackson.readTree(new Gson().toJson(value)));
      assertTrue(value.toString().contains("9007199254740993"), value::toString);
    }
  }

  @Test
  void sequencerNeedsNoJacksonModule() throws Exception {
    var named = new Sequencer(9007199254740993L, "r", Optional.of("prod"));
    assertEquals(
        "{\"token\":9007199254740993,\"resource\":\"r\",\"issuer\":\"prod\"}",
        jackson.writeValueAsString(named));
    for (Sequencer value : List.of(named, new Sequencer(1, "r", Optional.empty()))) {
      assertEquals(value, jackson.readValue(jackson.writeValueAsString(value), Sequencer.class));
    }
  }

  @Test
  void jsonOfGuardExceptionsHasTheirFields() {
    var stale = jackson.valueToTree(new StaleTokenException(9007199254740993L, Long.MAX_VALUE));
    assertEquals(9007199254740993L, stale.path("presented").longValue());
    assertEquals(Long.MAX_VALUE, stale.path("required").longValue());
    var invalid = jackson.valueToTree(new InvalidArgumentException("ttl", "is bad"));
    assertEquals("ttl", invalid.path("field").asText());
  }

  @Test
  void exceptionsCanBeCopied() throws Exception {
    Lease lease = client.hold("r");
    assertEquals("r", copy(NotAcquiredException.class, () -> client.hold("r")).resource());
    cluster.on(
        AcquireRequest.class,
        request -> FakeCluster.error(Status.FAILED_PRECONDITION, Map.of("effect", "unknown")));
    CallFailedException failure = copy(CallFailedException.class, () -> client.hold("s"));
    assertEquals(Status.Code.FAILED_PRECONDITION, failure.code());
    assertTrue(failure.canHaveHadEffect());
    var original = assertThrows(CallFailedException.class, () -> client.hold("s"));
    assertEquals(failure.code(), Status.fromThrowable(original).getCode());
    assertEquals("resource", copy(InvalidArgumentException.class, () -> client.hold("")).field());
    client.close();
    assertFalse(copy(LeaseLostException.class, lease::check).isTemporary());
    assertFalse(copy(ClientClosedException.class, () -> client.hold("r")).isTemporary());
  }

  @Test
  void copyOfAnOrdinaryLossIsTemporaryAndHasItsReason() throws Exception {
    Lease lost = client.hold("lost");
    lost.lose(Loss.REVOKED);
    LeaseLostException loss = copy(LeaseLostException.class, lost::check);
    assertTrue(loss.isTemporary());
    assertEquals(LeaseLostException.Reason.REVOKED, loss.reason());
    assertEquals("REVOKED", jackson.valueToTree(loss).path("reason").asText());
  }

  @Test
  void copyOfALossByAShutdownIsNotTemporary() throws Exception {
    Lease lost = client.hold("lost");
    client.beginShutdown(Duration.ofMillis(1)).close();
    assertFalse(copy(LeaseLostException.class, lost::check).isTemporary());
  }

  private boolean isTemporary(Object response) throws Exception {
    cluster.on(AcquireRequest.class, request -> response);
    return copy(CallFailedException.class, () -> client.hold("r")).isTemporary();
  }

  @Test
  void copyOfAFailureKnowsWhetherItIsTemporary() throws Exception {
    for (Status status :
        List.of(
            Status.PERMISSION_DENIED,
            Status.UNAUTHENTICATED,
            Status.INVALID_ARGUMENT,
            Status.FAILED_PRECONDITION)) {
      assertFalse(isTemporary(FakeCluster.error(status, Map.of())), status::toString);
    }
    assertTrue(isTemporary(FakeCluster.error(Status.RESOURCE_EXHAUSTED, "LIMIT", Map.of())));
    var revoked = AcquireResponse.newBuilder();
    revoked.getEndedBuilder().setHow(EndedHow.ENDED_HOW_REVOKED);
    assertTrue(isTemporary(revoked));
  }
}
