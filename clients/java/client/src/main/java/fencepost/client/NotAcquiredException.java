package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;
import java.util.function.Predicate;

/**
 * Another holder had the lock until the wait ended.
 *
 * <p>If try-with-resources statements are nested, one catch block can receive this from either.
 * {@link #resource} says which hold has failed; the work of the outer one may have begun. A hold
 * that runs a {@link LockedBlock} throws {@link NestedHoldException} for an inner one.
 */
public final class NotAcquiredException extends Exception {
  private static final long serialVersionUID = 1;
  @JsonProperty private final String resource;

  private NotAcquiredException(String resource, String message) {
    super(message);
    this.resource = resource;
  }

  static NotAcquiredException held(String resource, String holder, Hold hold) {
    String message = resource + " is held by " + (holder.isEmpty() ? "another holder" : holder);
    return new NotAcquiredException(resource, message + ownHold(hold, resource::equals));
  }

  static NotAcquiredException noSlot(String semaphore, Predicate<String> isSlot, Hold hold) {
    return new NotAcquiredException(
        semaphore, semaphore + " has no free slot" + ownHold(hold, isSlot));
  }

  /** Returns the refusal of the shared lock that this resource belongs to. */
  NotAcquiredException ofSharedLock(String name) {
    return new NotAcquiredException(name, "cannot hold " + name + ": " + getMessage());
  }

  /** Names a nested hold. The threads of a client compete like any other holders. */
  private static String ownHold(Hold hold, Predicate<String> isWanted) {
    return hold.renewer
        .findHeld(lease -> lease.caller == hold.caller && isWanted.test(lease.resource()))
        .map(own -> ": " + alreadyHolds(own.resource()))
        .orElse("");
  }

  static String alreadyHolds(String resource) {
    return "this client already holds "
        + resource
        + ", which this thread acquired; holds are not reentrant";
  }

  /** A lease was lost before the caller could get it. */
  static NotAcquiredException lost(String resource, LeaseLostException loss) {
    String message = loss.getMessage() + "; this happened before the hold was complete";
    var refusal = new NotAcquiredException(resource, message);
    refusal.initCause(loss);
    return refusal;
  }

  /**
   * Returns the lock or the semaphore that was not acquired. For a group, it is one of its locks.
   */
  public String resource() {
    return resource;
  }

  /** Returns true, because the lock may be free later. */
  public boolean isTemporary() {
    return true;
  }
}
