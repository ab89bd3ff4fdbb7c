package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;
import fencepost.v1.IssuerOuterClass.Grant;
import java.util.Objects;

/** A lock that was held when {@link FencepostClient#list} read it. It may have ended since. */
public final class LiveGrant {
  // Plain fields, which serializers can read. JSON numbers are too short for a token.
  @JsonProperty private final String resource;
  @JsonProperty private final String holder;
  @JsonProperty private final String token;

  LiveGrant(Grant grant) {
    resource = grant.getResource();
    holder = grant.getHolder();
    token = Long.toString(grant.getToken().getValue());
  }

  /** Returns the name of the locked resource. */
  public String resource() {
    return resource;
  }

  /** Returns the holder's name. */
  public String holder() {
    return holder;
  }

  /** Returns the holder's token. Never write with it. */
  public long token() {
    return Long.parseLong(token);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof LiveGrant grant
        && resource.equals(grant.resource)
        && holder.equals(grant.holder)
        && token.equals(grant.token);
  }

  @Override
  public int hashCode() {
    return Objects.hash(resource, holder, token);
  }

  @Override
  public String toString() {
    return "LiveGrant[resource=" + resource + ", holder=" + holder + ", token=" + token + "]";
  }
}
