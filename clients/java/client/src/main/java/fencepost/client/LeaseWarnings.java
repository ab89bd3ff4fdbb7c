package fencepost.client;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;

/**
 * Lets the other modules of this library combine their warnings about leases as the client does. It
 * is not meant for applications, and may change in any release.
 */
public final class LeaseWarnings {
  private LeaseWarnings() {}

  /**
   * Logs the first warning of a cause on this thread. The client of the lease counts those that
   * follow, and logs their number later.
   */
  public static void log(Logger log, Lease lease, String cause, String text) {
    if (lease.calls.warnings.repeated.isFirst(log, cause, lease.resource(), text)) {
      log.log(Level.WARNING, "{0}", text);
    }
  }
}
