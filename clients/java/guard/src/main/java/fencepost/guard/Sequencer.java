package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonValue;
import java.io.Serializable;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * A fencing token of any lock service, with the names that say where it is valid.
 *
 * @param token 1 to 2^63-1
 * @param resource the locked resource
 * @param issuer the name of the lock service, if it is known
 */
public record Sequencer(long token, String resource, Optional<String> issuer)
    implements FencingTokens, Serializable {
  static final String TOKEN_HEADER = "X-Fencing-Token";
  static final String RESOURCE_HEADER = "X-Resource-Id";
  static final String ISSUER_HEADER = "X-Fencing-Issuer";

  /** Throws {@link InvalidArgumentException} if a part is invalid. */
  public Sequencer {
    if (token < 1) {
      throw invalidToken("token");
    }
    checkResource(resource);
    required("issuer", issuer)
        .ifPresent(name -> Names.check("issuer", name, Names.ISSUER_CHARS_MAX));
  }

  /**
   * Throws {@link InvalidArgumentException} unless the name has 1 to 160 characters, no control
   * characters, and no whitespace at either end.
   */
  public static void checkResource(String resource) {
    Names.check("resource", resource, Names.RESOURCE_CHARS_MAX);
  }

  /** Returns the headers to send with each request to a guarded service. */
  public Map<String, String> headers() {
    var headers = new LinkedHashMap<String, String>();
    headers.put(TOKEN_HEADER, Long.toString(token));
    headers.put(RESOURCE_HEADER, Names.encode(resource));
    issuer.ifPresent(name -> headers.put(ISSUER_HEADER, Names.encode(name)));
    return Collections.unmodifiableMap(headers);
  }

  @Override
  public List<Sequencer> sequencers() {
    return List.of(this);
  }

  static InvalidArgumentException invalidToken(String field) {
    return new InvalidArgumentException(field, "must be an integer from 1 to " + Long.MAX_VALUE);
  }

  private Object writeReplace() {
    return toSerialForm();
  }

  @JsonValue
  private SerialForm toSerialForm() {
    return new SerialForm(token, resource, issuer.orElse(null));
  }

  @JsonCreator
  private static Sequencer of(SerialForm form) {
    return new Sequencer(form.token, form.resource, Optional.ofNullable(form.issuer));
  }

  /**
   * Takes the place of a sequencer for Java serialization and Jackson, which refuse an Optional.
   */
  private record SerialForm(long token, String resource, String issuer) implements Serializable {
    private Object readResolve() {
      return of(this);
    }
  }
}
