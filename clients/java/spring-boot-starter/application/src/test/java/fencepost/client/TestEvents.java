package fencepost.client;

/** Makes events, whose constructor is not public. */
public final class TestEvents {
  private TestEvents() {}

  /** Returns an event of a lease whose TTL is 3 s. */
  public static Event of(Event.Kind kind, long durationMs) {
    return new Event(kind, "a", 1, durationMs * 1_000_000, 3_000, "", null);
  }
}
