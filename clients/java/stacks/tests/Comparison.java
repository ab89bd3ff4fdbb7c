package fencepost.stacks.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import fencepost.guard.Sequencer;
import fencepost.guard.TransactionMisuseException;
import java.util.ArrayList;
import java.util.List;
import java.util.SplittableRandom;
import java.util.function.Supplier;

/**
 * One run of a seeded program. Its blocks are either fenced or the stack's own transactions. Both
 * must store the same rows, unless the guard refuses with an expected cause.
 *
 * <p>Another holder may commit between the program's early reads and its first block. The stack
 * alone would lose that write, so in its run the other holder commits before those reads.
 */
abstract class Comparison {
  private static final int SEEDS = Integer.getInteger("seeds", 100);

  private static final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1;
  }

  private final List<String> trace = new ArrayList<>();
  private final List<String> errors = new ArrayList<>();
  private SplittableRandom random;
  private int number;
  private TransactionMisuseException refusal;

  /** Whether another holder commits. */
  boolean contended;

  /** Whether the program has caught an error. */
  boolean caught;

  /** Resets the tables, runs the program, and returns the rows. */
  abstract List<String> around(Runnable program) throws Exception;

  abstract void ownTransaction(Runnable code);

  abstract void fenced(Sequencer token, Runnable code);

  /** Runs code in a nested transaction, if the stack has them. */
  void nested(Runnable code) {
    ownTransaction(code);
  }

  // These choose a step before the program runs, so that an error does not alter later choices.

  abstract Runnable read();

  abstract Runnable write();

  abstract Runnable otherHolder();

  abstract Runnable databaseError();

  abstract boolean mayRefuse(String message);

  int choose(String name, int bound) {
    int choice = random.nextInt(bound);
    trace.add(name + "=" + choice);
    return choice;
  }

  int nextNumber() {
    return ++number;
  }

  static void compare(Supplier<Comparison> stack) throws Exception {
    int compared = 0;
    for (int seed = 0; seed < SEEDS; seed++) {
      Comparison own = stack.get();
      Comparison fenced = stack.get();
      List<String> expected = own.run(seed, false);
      List<String> stored = fenced.run(seed, true);
      String context = "seed " + seed + ": " + String.join(" ", fenced.trace);
      if (fenced.refusal == null) {
        assertEquals(own.errors, fenced.errors, context);
        assertEquals(expected, stored, context);
        compared++;
      } else if (!fenced.mayRefuse(fenced.refusal.getMessage())) {
        fail(context, fenced.refusal);
      }
    }
    assertTrue(compared > SEEDS * 2 / 3, "the guard has admitted only " + compared + " programs");
  }

  private List<String> run(int seed, boolean guarded) throws Exception {
    random = new SplittableRandom(seed);
    contended = choose("contended", 2) == 1;
    Runnable other = contended ? otherHolder() : () -> {};
    Runnable reads = several(this::read);
    Runnable blocks = several(() -> catching(block(guarded, 0)));
    List<Runnable> steps = guarded ? List.of(reads, other, blocks) : List.of(reads, blocks);
    Runnable all = () -> steps.forEach(Runnable::run);
    Runnable program = catching(choose("joined", 2) == 1 ? () -> ownTransaction(all) : all);
    return around(() -> {
      if (!guarded) {
        other.run();
      }
      program.run();
    });
  }

  private Runnable block(boolean guarded, int depth) {
    Sequencer token = Database.token("resources/" + choose("{mark", 3), 1);
    Runnable body = several(() -> step(guarded, depth + 1));
    trace.add("}");
    return guarded ? () -> fenced(token, body) : () -> ownTransaction(body);
  }

  private Runnable step(boolean guarded, int depth) {
    return switch (choose("step", depth < 3 ? 24 : 18)) {
      case 0 ->
          () -> {
            throw new Failure();
          };
      case 1 -> catching(databaseError());
      case 2, 3, 4, 5 -> read();
      case 18, 19 -> block(guarded, depth);
      case 20, 21 -> catching(block(guarded, depth));
      case 22, 23 -> {
        Runnable block = block(guarded, depth);
        yield catching(() -> nested(block));
      }
      default -> write();
    };
  }

  private Runnable several(Supplier<Runnable> step) {
    var steps = new ArrayList<Runnable>();
    for (int left = random.nextInt(1, 4); left > 0; left--) {
      steps.add(step.get());
    }
    return () -> steps.forEach(Runnable::run);
  }

  private Runnable catching(Runnable code) {
    return () -> {
      try {
        code.run();
      } catch (RuntimeException e) {
        for (Throwable cause = e; cause != null; cause = cause.getCause()) {
          if (refusal == null && cause instanceof TransactionMisuseException misuse) {
            refusal = misuse;
          }
        }
        // After one error, the guard's statements may meet the failed transaction first.
        if (!caught && refusal == null) {
          caught = true;
          errors.add(e.getClass().getName());
        }
        trace.add("\ncaught " + e);
      }
    };
  }
}
