package fencepost.client;

/** Receives the events of a client, for metrics and logs. See {@link ClientOptions#listener}. */
@FunctionalInterface
public interface Listener {
  /** Handles an event. One thread makes all calls, in the order of the events. */
  void onEvent(Event event);
}
