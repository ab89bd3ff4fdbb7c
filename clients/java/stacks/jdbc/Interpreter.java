package fencepost.stacks;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import fencepost.client.FencepostClient;
import fencepost.client.HoldOptions;
import fencepost.client.LeaseLostException;
import fencepost.guard.FencedBlock;
import fencepost.guard.FencingTokens;
import fencepost.guard.ForeignTokenException;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.MissingTableException;
import fencepost.guard.OldSnapshotException;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import fencepost.guard.TransactionMisuseException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Map;
import java.util.Optional;

/** Runs the protocol of tests/support/stacks.rs. Each open block is a recursive call. */
final class Interpreter {
  private static final Map<Class<?>, String> KINDS =
      Map.of(
          StaleTokenException.class, "stale",
          ForeignTokenException.class, "foreign",
          OldSnapshotException.class, "snapshot",
          MissingTableException.class, "missing",
          TransactionMisuseException.class, "usage",
          InvalidArgumentException.class, "invalid",
          LeaseLostException.class, "lost",
          UnsupportedOperationException.class, "unsupported");

  private final BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
  private final PrintStream output = new PrintStream(System.out, true, UTF_8);
  private final Stack stack;

  /** Null until the first hold, so that the other commands need no cluster. */
  private FencepostClient client;

  /** The value that the library has returned, during a hold. */
  private FencingTokens held;

  /** The error of the command {@code fail}. */
  private static final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1;
  }

  private Interpreter(Stack stack) {
    this.stack = stack;
  }

  /** The greeting is {@code ready}, with the limits of the stack. */
  static void run(Stack stack, String greeting) throws IOException {
    new Interpreter(stack).block(greeting);
  }

  private void block() throws IOException {
    block("ok");
  }

  private void block(String greeting) throws IOException {
    output.println(greeting);
    while (true) {
      String line = input.readLine();
      if (line == null) {
        System.exit(0);
      }
      if (line.equals("end")) {
        return;
      }
      if (line.equals("fail")) {
        throw new Failure();
      }
      output.println(respond(line.split("\t", -1)));
    }
  }

  private String respond(String[] fields) {
    try {
      switch (fields[0]) {
        case "begin" -> stack.begin(this::block);
        case "savepoint" -> stack.savepoint(this::block);
        case "fenced" -> stack.fenced(tokens(fields, 1, 0), this::block);
        case "raise" -> stack.raise(tokens(fields, 1, 0));
        case "read" -> {
          return "ok\t" + stack.read();
        }
        case "write" -> {
          stack.save(Long.parseLong(fields[1]));
          stack.insert(Long.parseLong(fields[2]));
        }
        case "repeat" -> repeat(fields);
        case "hold" -> {
          held = hold(fields);
          return "ok\t" + held.sequencers().get(0).token();
        }
        case "release" -> release();
        case "execute" -> stack.execute(fields[1]);
        case "query" -> {
          return "ok" + stack.query(fields[1]).stream().map(n -> "\t" + n).collect(joining());
        }
        default -> throw new IllegalArgumentException("unknown command " + fields[0]);
      }
      return "ok";
    } catch (Failure e) {
      return "ok";
    } catch (Exception e) {
      String kind = KINDS.getOrDefault(e.getClass(), "other");
      String message = kind.equals("other") ? withCauses(e) : e.getMessage();
      return "error\t" + kind + "\t" + message.replaceAll("\\s", " ");
    }
  }

  private static String withCauses(Throwable error) {
    return error + (error.getCause() == null ? "" : ": " + withCauses(error.getCause()));
  }

  private FencingTokens hold(String[] fields) throws Exception {
    if (client == null) {
      client = FencepostClient.fromEnv();
    }
    var options =
        HoldOptions.defaults()
            .withTtl(Duration.ofMillis(Long.parseLong(fields[3])))
            .withWait(Duration.ofMillis(Long.parseLong(fields[4])));
    return switch (fields[1]) {
      case "shared" -> client.holdShared(fields[2], options);
      case "exclusive" -> client.holdExclusive(fields[2], options);
      default -> throw new IllegalArgumentException("unknown side " + fields[1]);
    };
  }

  private void release() throws Exception {
    try {
      ((AutoCloseable) held).close();
    } catch (LeaseLostException e) {
      // The hold has ended all the same.
    } finally {
      held = null;
    }
  }

  private void repeat(String[] fields) throws Exception {
    FencedBlock<Exception> increment = () -> stack.save(stack.read() + 1);
    int count = Integer.parseInt(fields[1]);
    for (int round = 0; round < count; round++) {
      if (fields.length > 2) {
        stack.fenced(tokens(fields, 2, round), increment);
      } else {
        stack.begin(increment);
      }
    }
  }

  private FencingTokens tokens(String[] fields, int start, long increase) {
    if (fields.length == start + 1 && fields[start].equals("held")) {
      return held;
    }
    var tokens = new ArrayList<Sequencer>();
    for (int at = start; at < fields.length; at += 3) {
      Optional<String> issuer = Optional.of(fields[at]).filter(name -> !name.isEmpty());
      tokens.add(new Sequencer(Long.parseLong(fields[at + 2]) + increase, fields[at + 1], issuer));
    }
    return () -> tokens;
  }
}
