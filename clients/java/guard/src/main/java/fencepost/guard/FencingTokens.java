package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import java.util.Arrays;
import java.util.List;

/**
 * The tokens that fence a transaction: a lease, a group of leases, an exclusive lease, or a {@link
 * Sequencer}.
 */
@FunctionalInterface
public interface FencingTokens {
  /** Returns the tokens with their names, in any order. */
  List<Sequencer> sequencers();

  /** Combines several leases, groups or sequencers. */
  static FencingTokens of(FencingTokens... parts) {
    List<Sequencer> all =
        Arrays.stream(required("tokens", parts))
            .flatMap(part -> required("tokens", part).sequencers().stream())
            .toList();
    return () -> all;
  }
}
