package fencepost.guard;

import java.util.Optional;

/** The token has another issuer or resource than expected, so it cannot be compared. */
public final class ForeignTokenException extends RuntimeException {
  private static final long serialVersionUID = 1;
  static final String FOREIGN_RESOURCE = "foreign fencing token: it is for another resource";

  /** For a mark with the issuer of an isolated MemoryCluster. */
  private static final String TEST_MARK_ADVICE =
      "; if a test has left this mark, stop all holders and delete it (a protected mark in"
          + " PostgreSQL: between ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)";

  private final String resource;

  /** Creates the exception. Throw it from your own guard to make {@link FencingFilter} send 403. */
  public ForeignTokenException(String presentedIssuer, String expectedIssuer) {
    this(presentedIssuer, expectedIssuer, RefusedResource.UNKNOWN);
  }

  ForeignTokenException(String presentedIssuer, String expectedIssuer, RefusedResource refused) {
    super(
        "foreign fencing token: issued by \"%s\", but this resource is fenced by \"%s\""
                .formatted(presentedIssuer, expectedIssuer)
            + refused.suffix()
            + ("memory".equals(expectedIssuer) ? TEST_MARK_ADVICE : ""));
    this.resource = refused.name();
  }

  ForeignTokenException(String expectedResource) {
    super(FOREIGN_RESOURCE + " than " + expectedResource);
    this.resource = null;
  }

  boolean isForAnotherResource() {
    return getMessage().startsWith(FOREIGN_RESOURCE);
  }

  /** Returns how to recover, or an empty text. It needs no escapes in JSON. */
  String advice() {
    return getMessage().endsWith(TEST_MARK_ADVICE) ? TEST_MARK_ADVICE : "";
  }

  /** Returns the resource of the refused token, if a table of marks has refused it. */
  public Optional<String> resource() {
    return Optional.ofNullable(resource);
  }

  /** Returns false, because the token would be refused again. */
  public boolean isTemporary() {
    return false;
  }
}
