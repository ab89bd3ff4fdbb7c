package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import com.google.gson.stream.JsonWriter;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.ResumeRequest;
import java.io.IOException;
import java.io.StringReader;
import java.io.StringWriter;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Names a detached grant. Its text is one line of JSON, which clients in all languages read. */
record Ticket(String resource, String holder, long token, String issuer) {
  private static final int BYTES_MAX = 4_096;

  /** The errors do not repeat the text, which may be a secret that was passed by mistake. */
  static Ticket parse(String text) {
    String json = required("ticket", text).strip().replaceFirst("^\uFEFF", "").strip();
    if (json.length() > BYTES_MAX || json.getBytes(UTF_8).length > BYTES_MAX) {
      throw invalid("is longer than " + BYTES_MAX + " bytes");
    }
    Map<String, String> fields = strings(json);
    for (String name : List.of("resource", "holder", "token", "issuer")) {
      if (!fields.containsKey(name)) {
        throw invalid("lacks the string \"" + name + "\"");
      }
    }
    long token = parseToken(fields.get("token"));
    var ticket =
        new Ticket(fields.get("resource"), fields.get("holder"), token, fields.get("issuer"));
    try {
      new Sequencer(token, ticket.resource, Optional.of(ticket.issuer)); // checks the names
      Identities.checkHolder(ticket.holder);
    } catch (InvalidArgumentException e) {
      throw invalid("is damaged: its " + e.getMessage());
    }
    return ticket;
  }

  /** Returns the ticket of a resource's grant, if it has this owner. */
  static Optional<Ticket> of(String resource, String owner, InspectResponse state) {
    Grant grant = state.getGrant();
    if (!Identities.hasOwner(grant.getHolder(), owner)) {
      return Optional.empty();
    }
    // The holder keeps its caller's name, which a node does not add twice.
    long token = grant.getToken().getValue();
    return Optional.of(
        new Ticket(resource, grant.getHolder(), token, state.getHeader().getIssuer()));
  }

  /** Returns the fields of a JSON object whose values are strings. */
  private static Map<String, String> strings(String json) {
    var fields = new HashMap<String, String>();
    try (var reader = new JsonReader(new StringReader(json))) {
      reader.beginObject();
      while (reader.hasNext()) {
        String name = reader.nextName();
        if (reader.peek() == JsonToken.STRING) {
          fields.put(name, reader.nextString());
        } else {
          reader.skipValue();
        }
      }
      reader.endObject();
      reader.peek(); // refuses further text
      return fields;
    } catch (IOException | IllegalStateException | NumberFormatException e) {
      throw invalid("is not a JSON object");
    }
  }

  /** Leaves the refusal of 0 to {@link Sequencer}. */
  private static long parseToken(String text) {
    try {
      return text.matches("[0-9]+") ? Long.parseLong(text) : 0;
    } catch (NumberFormatException e) {
      return 0;
    }
  }

  private static InvalidArgumentException invalid(String problem) {
    return new InvalidArgumentException("ticket", problem + "; pass the text that detach returned");
  }

  String toJson() {
    var text = new StringWriter();
    try (var writer = new JsonWriter(text)) {
      writer.beginObject();
      writer.name("resource").value(resource);
      writer.name("holder").value(holder);
      writer.name("token").value(Long.toString(token));
      writer.name("issuer").value(issuer);
      writer.endObject();
    } catch (IOException e) {
      throw new IllegalStateException("cannot write to memory", e);
    }
    return text.toString();
  }

  /** Takes the TTL, the request id and the attempt from an Acquire. */
  ResumeRequest toResume(KnownCluster cluster, AcquireRequest acquire) {
    checkIssuer(cluster);
    return ResumeRequest.newBuilder()
        .setResource(resource)
        .setHolder(holder)
        .setToken(token)
        .setIssuer(issuer)
        .setTtlMs(acquire.getTtlMs())
        .setRequestId(acquire.getRequestId())
        .setAttempt(acquire.getAttempt())
        .build();
  }

  /** Sets no TTL, which could shorten the lease of a running worker. */
  RenewRequest toRenew(KnownCluster cluster) {
    checkIssuer(cluster);
    var item = RenewItem.newBuilder().setResource(resource).setHolder(holder).setToken(token);
    return RenewRequest.newBuilder().addItems(item).build();
  }

  ReleaseRequest toRelease(KnownCluster cluster) {
    checkIssuer(cluster);
    return ReleaseRequest.newBuilder()
        .setResource(resource)
        .setHolder(holder)
        .setToken(token)
        .build();
  }

  private void checkIssuer(KnownCluster cluster) {
    if (!issuer.equals(cluster.issuer())) {
      throw new InvalidArgumentException(
          "ticket",
          "has the issuer %s, but this cluster has %s; use a client of the ticket's cluster"
              .formatted(issuer, cluster.issuer()));
    }
  }
}
