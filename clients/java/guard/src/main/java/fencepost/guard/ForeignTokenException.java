package fencepost.guard;

/** The mark or the guard has another issuer than the token, so they cannot be compared. */
public final class ForeignTokenException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** For a mark with the issuer of an isolated MemoryCluster. */
  private static final String TEST_MARK_ADVICE =
      "; if a test has left this mark, stop all holders and delete it (a protected mark in"
          + " PostgreSQL: between ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)";

  /** Creates the exception. Throw it from your own guard to make {@link FencingFilter} send 403. */
  public ForeignTokenException(String presentedIssuer, String expectedIssuer) {
    super(
        "foreign fencing token: issued by \"%s\", but this resource is fenced by \"%s\""
                .formatted(presentedIssuer, expectedIssuer)
            + ("memory".equals(expectedIssuer) ? TEST_MARK_ADVICE : ""));
  }

  /** Returns how to recover, or an empty text. It needs no escapes in JSON. */
  String advice() {
    return getMessage().endsWith(TEST_MARK_ADVICE) ? TEST_MARK_ADVICE : "";
  }
}
