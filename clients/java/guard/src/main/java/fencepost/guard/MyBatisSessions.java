package fencepost.guard;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The MyBatis sessions of this thread's Spring transaction. Both libraries may be absent. */
final class MyBatisSessions {
  private static final boolean HAS_SPRING = hasSpring();

  private MyBatisSessions() {}

  /** Forgets the results of earlier queries, which another holder may have changed since. */
  static void clearCaches() {
    if (HAS_SPRING) {
      callEach("clearCache");
    }
  }

  /** Sends the writes that the executor BATCH has queued, and returns whether there were any. */
  static boolean flush() {
    return callEach("flushStatements").stream().anyMatch(results -> !List.of().equals(results));
  }

  private static List<Object> callEach(String method) {
    var results = new ArrayList<Object>();
    for (Object holder : TransactionSynchronizationManager.getResourceMap().values().toArray()) {
      if (holder.getClass().getSimpleName().equals("SqlSessionHolder")) {
        try {
          Method session = holder.getClass().getMethod("getSqlSession");
          results.add(session.getReturnType().getMethod(method).invoke(session.invoke(holder)));
        } catch (ReflectiveOperationException e) {
          throw new TransactionMisuseException(
              "the guard needs MyBatis's SqlSession." + method + ", which is missing or has failed",
              e);
        }
      }
    }
    return results;
  }

  private static boolean hasSpring() {
    try {
      TransactionSynchronizationManager.getResourceMap();
      return true;
    } catch (NoClassDefFoundError e) {
      return false;
    }
  }
}
