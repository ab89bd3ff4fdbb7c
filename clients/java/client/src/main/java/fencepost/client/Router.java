package fencepost.client;

import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Chooses the node for the next attempt. */
final class Router {
  /** How long to ignore hints to a node that has failed. Others may not have noticed it yet. */
  private static final long AVOID_MS = 3_000;

  private final List<Node> nodes;
  private final Map<Node, Deadline> avoided = new HashMap<>();
  private Node current;

  Router(List<Node> nodes) {
    this.nodes = nodes;
    current = nodes.get(0);
  }

  synchronized Node current() {
    return current;
  }

  /** Stays at the node that has answered, unless it names one of the candidates as the leader. */
  synchronized void answered(Node node, ResponseHeader header, Collection<Node> candidates) {
    current = node;
    for (Node leader : candidates) {
      if (leader.address().equals(header.getLeader().getAddress())
          && (!avoided.containsKey(leader) || avoided.get(leader).hasPassed())) {
        current = leader;
      }
    }
  }

  /** Moves to the next node. Calls that fail together move only once. */
  synchronized void failed(Node node) {
    avoided.put(node, Deadline.after(AVOID_MS));
    if (current == node) {
      current = nodes.get((nodes.indexOf(node) + 1) % nodes.size());
    }
  }
}
