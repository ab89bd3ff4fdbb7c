package fencepost.guard;

import java.util.List;

/**
 * The resource of a refused token.
 *
 * @param suffix what the message says about it, which is nothing unless the call has several
 */
record RefusedResource(String name, String suffix) {
  static final RefusedResource UNKNOWN = new RefusedResource(null, "");

  static RefusedResource of(Sequencer refused, List<Sequencer> all) {
    String name = refused.resource();
    boolean isAlone = all.stream().allMatch(token -> token.resource().equals(name));
    return new RefusedResource(name, isAlone ? "" : " (resource " + name + ")");
  }
}
