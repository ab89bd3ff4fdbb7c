package fencepost.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import fencepost.client.CallFailedException;
import fencepost.client.ClientClosedException;
import fencepost.client.ClientOptions;
import fencepost.client.CurrentHolder;
import fencepost.client.Event;
import fencepost.client.ExclusiveLease;
import fencepost.client.FencepostClient;
import fencepost.client.HoldOptions;
import fencepost.client.Holders;
import fencepost.client.Lease;
import fencepost.client.LeaseGroup;
import fencepost.client.LeaseLostException;
import fencepost.client.Listener;
import fencepost.client.LockState;
import fencepost.client.MemoryCluster;
import fencepost.client.NotAcquiredException;
import fencepost.client.TicketRefusedException;
import fencepost.guard.FencingTokens;
import fencepost.guard.InvalidArgumentException;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** Lets the conformance suite use the client: one JSON command or event a line. */
public final class Driver {
  private static final Gson JSON = new GsonBuilder().serializeNulls().create();
  private static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);
  private static final int PARALLEL_CALLS = 8;

  private final Map<String, Command> running = new ConcurrentHashMap<>();
  private volatile FencepostClient client;

  // These are null without --memory.
  private final MemoryCluster memory;
  private final FencepostClient observer;

  private Driver(FencepostClient client, MemoryCluster memory) {
    this.client = client;
    this.memory = memory;
    observer = memory == null ? null : memory.client();
  }

  /** Runs commands until the input ends. */
  public static void main(String[] arguments) {
    List<String> flags = List.of(arguments);
    var memory = flags.contains("--memory") ? MemoryCluster.isolated() : null;
    var options = ClientOptions.fromEnv();
    if (flags.contains("--events")) {
      options.listener(event -> print("listener", event));
    } else if (flags.contains("--stuck-listener")) {
      options.listener(stuckListener());
    }
    var driver =
        new Driver(
            memory == null ? FencepostClient.create(options) : memory.client(options), memory);
    try {
      OUT.println(JSON.toJson(new HashMap<>(Map.of("event", "ready"))));
      new BufferedReader(new InputStreamReader(System.in, UTF_8))
          .lines()
          .filter(line -> !line.isBlank())
          .forEach(line -> driver.dispatch(JsonParser.parseString(line).getAsJsonObject()));
      driver.running.values().forEach(command -> command.released.countDown());
    } finally {
      driver.client.close();
    }
    System.exit(0);
  }

  private static void print(String id, Event event) {
    var line = new JsonObject();
    line.addProperty("event", "heard");
    line.addProperty("id", id);
    line.addProperty("kind", event.kind().toString());
    line.addProperty("resource", event.resource());
    line.addProperty("token", event.token() == 0 ? null : Long.toString(event.token()));
    line.addProperty("duration_ms", event.duration().toMillis());
    line.addProperty("ttl_ms", event.ttl().toMillis());
    line.addProperty("node", event.node());
    line.addProperty("reason", event.reason());
    line.addProperty("error", event.error() != null);
    OUT.println(line);
  }

  /** Returns a listener that throws at the first event, and never finishes the second. */
  private static Listener stuckListener() {
    var hasThrown = new AtomicBoolean();
    return event -> {
      if (!hasThrown.getAndSet(true)) {
        throw new IllegalStateException("the listener fails on purpose");
      }
      new Semaphore(0).acquireUninterruptibly();
    };
  }

  private void dispatch(JsonObject fields) {
    var command = new Command(fields);
    Command hold = running.getOrDefault(command.id, command);
    switch (command.text("op")) {
      case "connect" -> command.connect();
      case "check" ->
          command.emit("checked", "ok", hold.isHeld(), "remaining_ms", hold.remaining().toMillis());
      case "running_out" -> command.watch(hold);
      case "release" -> {
        hold.hasFailed = command.flag("failed");
        hold.released.countDown();
      }
      case "cancel" -> {
        hold.changes.forEach(Thread::interrupt);
        hold.thread.interrupt();
      }
      case "detach", "move_at_most" -> {
        hold.changes.add(command.thread);
        command.thread.start();
      }
      default -> {
        running.putIfAbsent(command.id, command);
        command.thread.start();
      }
    }
  }

  private static Object[] describe(InvalidArgumentException e) {
    return new Object[] {
      "kind", "invalid", "field", e.field(), "message", e.getMessage(), "temporary", e.isTemporary()
    };
  }

  /** Ends the work of a hold whose release says that it has failed. */
  private static final class WorkFailedException extends Exception {
    private static final long serialVersionUID = 1;
  }

  private interface Work {
    void run() throws WorkFailedException, InterruptedException;
  }

  /** Runs work as a program with a handle must: it reports each failure before it closes. */
  private static void reportingFailure(Runnable markFailed, Work work) throws InterruptedException {
    try {
      work.run();
    } catch (WorkFailedException e) {
      markFailed.run();
    } catch (InterruptedException e) {
      markFailed.run();
      Thread.currentThread().interrupt(); // It tells the lease that its caller is cancelled.
      throw e;
    }
  }

  private interface Step {
    void run(int index) throws Exception;
  }

  /** Runs the steps 0 to count - 1, and then throws the first failure. */
  private static void inParallel(int threads, int count, Step step) throws Exception {
    List<Callable<Void>> steps = new ArrayList<>();
    for (int i = 0; i < count; i++) {
      int index = i;
      steps.add(() -> {
        step.run(index);
        return null;
      });
    }
    ExecutorService pool = Executors.newFixedThreadPool(threads);
    try {
      for (Future<Void> result : pool.invokeAll(steps)) {
        result.get();
      }
    } catch (ExecutionException e) {
      throw e.getCause() instanceof Exception cause ? cause : e;
    } finally {
      pool.shutdownNow();
    }
  }

  private final class Command {
    private final JsonObject fields;
    private final String id;
    private final Thread thread = new Thread(this::run);
    private final CountDownLatch released = new CountDownLatch(1);
    private final List<Lease> leases = new CopyOnWriteArrayList<>();

    /** The threads of the commands that act on this hold. */
    private final List<Thread> changes = new CopyOnWriteArrayList<>();

    private volatile LeaseGroup heldGroup;
    private volatile ExclusiveLease heldExclusive;
    private volatile boolean hasFailed;

    Command(JsonObject fields) {
      this.fields = fields;
      id = text("id");
    }

    private void run() {
      try {
        switch (text("op")) {
          case "hold", "elect", "resume", "hold_slot", "hold_all", "hold_exclusive" -> {
            if (fields.has("at_least_ms") && !flag("handle")) {
              holdWithBlock();
            } else {
              holdWithHandle();
            }
            finish("released", "lost", false);
          }
          case "hold_shared" -> {
            keep(client.holdShared(text("resource"), options()));
            finish("released", "lost", false);
          }
          case "detach", "move_at_most" -> changeHold();
          case "release_ticket" ->
              finish("ticket_released", "ok", client.releaseTicket(text("ticket")));
          case "renew_ticket" -> {
            client.renewTicket(text("ticket"));
            finish("ticket_renewed");
          }
          case "ticket_of" -> {
            Optional<String> ticket = client.ticketOf(text("resource"), text("owner"));
            finish("ticket_found", "ticket", ticket.orElse(null));
          }
          case "hold_many" -> holdMany();
          case "cycle" -> cycle();
          case "inspect" -> inspect(client);
          case "list" -> list();
          case "follow" -> follow();
          case "observe" -> inspect(observer);
          case "occupy" ->
              finish("occupied", "token", Long.toString(memory.occupy(text("resource"))));
          case "supersede" -> supersede();
          case "revoke" -> {
            memory.revoke(text("resource"));
            finish("revoked");
          }
          case "stop_cluster", "start_cluster" -> {
            memory.setAvailable(text("op").equals("start_cluster"));
            finish("switched");
          }
          case "close" -> {
            client.close();
            finish("closed");
          }
          default -> throw new InvalidArgumentException("op", "is unknown");
        }
      } catch (NotAcquiredException e) {
        finish("not_acquired", "message", e.getMessage(), "temporary", e.isTemporary());
      } catch (TicketRefusedException e) {
        finish(
            "refused",
            "reason",
            e.reason().toString(),
            "message",
            e.getMessage(),
            "temporary",
            e.isTemporary());
      } catch (InterruptedException e) {
        finish("cancelled");
      } catch (LeaseLostException e) {
        if (leases.isEmpty() && heldExclusive == null) {
          finish("error", "kind", "lost", "message", e.getMessage(), "temporary", e.isTemporary());
        } else {
          finish("released", "lost", true, "reason", e.reason().toString());
        }
      } catch (InvalidArgumentException e) {
        finish("error", describe(e));
      } catch (ClientClosedException e) {
        finish("error", "kind", "closed", "message", e.getMessage(), "temporary", e.isTemporary());
      } catch (CallFailedException e) {
        finish(
            "error",
            "kind",
            "failed",
            "code",
            e.code().value(),
            "effect",
            e.canHaveHadEffect(),
            "message",
            e.getMessage(),
            "temporary",
            e.isTemporary());
      } catch (Exception e) {
        finish("error", "kind", "failed", "message", e.toString(), "temporary", false);
      }
    }

    private void connect() {
      var options = ClientOptions.defaults().endpoints(text("endpoints").split(","));
      options.singleCalls(flag("single_calls"));
      options.followMembers(!fields.has("follow_members") || flag("follow_members"));
      if (fields.has("timeout_ms")) {
        options.timeout(duration("timeout_ms"));
      }
      if (fields.has("cluster_id")) {
        options.clusterId(text("cluster_id"));
      }
      if (flag("events")) {
        options.listener(event -> print(id, event));
      }
      client = FencepostClient.create(options);
      emit("connected");
    }

    private void holdWithBlock() throws Exception {
      try {
        switch (text("op")) {
          case "hold" -> client.hold(text("resource"), options(), this::work);
          case "elect" -> client.elect(text("resource"), options(), this::work);
          case "resume" -> client.resume(text("ticket"), options(), this::work);
          case "hold_slot" -> client.holdSlot(text("resource"), slots(), options(), this::work);
          case "hold_all" -> client.holdAll(resources(), options(), this::workInGroup);
          default -> client.holdExclusive(text("resource"), options(), this::workAlone);
        }
      } catch (WorkFailedException e) {
        if (e.getSuppressed().length > 0 && e.getSuppressed()[0] instanceof Exception loss) {
          throw loss;
        }
      }
    }

    private void holdWithHandle() throws Exception {
      switch (text("op")) {
        case "hold" -> keep(client.hold(text("resource"), options()));
        case "elect" -> keep(client.elect(text("resource"), options()));
        case "resume" -> keep(client.resume(text("ticket"), options()));
        case "hold_slot" -> keep(client.holdSlot(text("resource"), slots(), options()));
        case "hold_all" -> {
          try (LeaseGroup group = client.holdAll(resources(), options())) {
            reportingFailure(group::markFailed, () -> workInGroup(group));
          }
        }
        default -> {
          try (ExclusiveLease lease = client.holdExclusive(text("resource"), options())) {
            reportingFailure(lease::markFailed, () -> workAlone(lease));
          }
        }
      }
    }

    private void keep(Lease lease) throws InterruptedException {
      try (lease) {
        reportingFailure(lease::markFailed, () -> work(lease));
      }
    }

    private void work(Lease lease) throws WorkFailedException, InterruptedException {
      leases.add(lease);
      emit(
          "held",
          "resource",
          lease.resource(),
          "token",
          Long.toString(lease.token()),
          "holder",
          lease.holder(),
          "headers",
          lease.headers());
      lease.onLost(this::emitLoss);
      awaitRelease();
    }

    private void emitLoss(LeaseLostException loss) {
      emit("lost", "reason", loss.reason().toString(), "message", loss.getMessage());
      if (loss.reason() == LeaseLostException.Reason.CLOSED && !flag("ignores_close")) {
        released.countDown();
      }
    }

    private void watch(Command hold) {
      var announced = new CompletableFuture<Void>();
      Runnable callback = () -> announced.thenRun(() -> emit("running_out"));
      try {
        if (hold.heldExclusive != null) {
          hold.heldExclusive.onRunningOut(duration("notice_ms"), callback);
        } else if (hold.heldGroup == null) {
          hold.leases.get(0).onRunningOut(duration("notice_ms"), callback);
        } else {
          hold.heldGroup.onRunningOut(duration("notice_ms"), callback);
        }
        emit("watching");
        announced.complete(null);
      } catch (InvalidArgumentException e) {
        emit("error", describe(e));
      }
    }

    /** The observer resumes the holder's ticket, and keeps the lock. */
    private void supersede() throws TicketRefusedException, InterruptedException {
      LockState state = observer.inspect(text("resource"));
      var ticket = new JsonObject();
      ticket.addProperty("resource", text("resource"));
      ticket.addProperty("holder", state.holder().orElseThrow());
      ticket.addProperty("token", state.token().orElseThrow().toString());
      ticket.addProperty("issuer", "memory");
      finish("occupied", "token", Long.toString(observer.resume(ticket.toString()).token()));
    }

    private void changeHold() {
      Command hold = running.get(id);
      try {
        if (text("op").equals("detach")) {
          if (hold.heldExclusive != null) {
            throw new InvalidArgumentException(
                "lease", "has no method to detach it, which would break the order");
          }
          emit("detached", "ticket", hold.leases.get(0).detach(duration("keep_ms")));
          return;
        }
        if (hold.heldExclusive != null) {
          hold.heldExclusive.moveAtMost(duration("at_most_ms"));
        } else if (hold.heldGroup == null) {
          hold.leases.get(0).moveAtMost(duration("at_most_ms"));
        } else {
          hold.heldGroup.moveAtMost(duration("at_most_ms"));
        }
        emit("moved");
      } catch (LeaseLostException e) {
        emit("error", "kind", "lost", "message", e.getMessage(), "temporary", e.isTemporary());
      } catch (InterruptedException e) {
        // The hold reports the cancellation.
      }
    }

    private void workInGroup(LeaseGroup group) throws WorkFailedException, InterruptedException {
      heldGroup = group;
      leases.addAll(group.leases());
      emitHeldAll(group);
      group.onLost(this::emitLoss);
      awaitRelease();
    }

    private void workAlone(ExclusiveLease lease) throws WorkFailedException, InterruptedException {
      heldExclusive = lease;
      emitHeldAll(lease);
      lease.onLost(this::emitLoss);
      awaitRelease();
    }

    private void emitHeldAll(FencingTokens tokens) {
      emit(
          "held_all",
          "leases",
          tokens.sequencers().stream()
              .map(it -> Map.of("resource", it.resource(), "token", Long.toString(it.token())))
              .toList());
    }

    private void holdMany() throws Exception {
      try {
        inParallel(
            PARALLEL_CALLS,
            fields.get("count").getAsInt(),
            n -> {
              Lease lease = client.hold(text("prefix") + n, options());
              leases.add(lease);
              lease.onLost(this::emitLoss);
            });
        emit("held_many");
        released.await();
      } finally {
        Thread.interrupted(); // It would end the wait for the releases.
        inParallel(PARALLEL_CALLS, leases.size(), n -> leases.get(n).close());
      }
      finish("released", "lost", false);
    }

    private void cycle() throws Exception {
      int holders = fields.get("holders").getAsInt();
      long nanos = duration("duration_ms").toNanos();
      Duration wait = fields.has("wait_ms") ? duration("wait_ms") : Duration.ZERO;
      boolean shared = flag("shared");
      var count = new AtomicLong();
      long start = System.nanoTime();
      inParallel(
          holders,
          holders,
          n -> {
            String resource = shared ? text("prefix") : text("prefix") + n;
            while (System.nanoTime() - start < nanos) {
              client.hold(resource, wait).close();
              count.incrementAndGet();
            }
          });
      finish(
          "cycled",
          "count",
          count.get(),
          "elapsed_ms",
          NANOSECONDS.toMillis(System.nanoTime() - start));
    }

    private void awaitRelease() throws WorkFailedException, InterruptedException {
      released.await();
      if (hasFailed) {
        throw new WorkFailedException();
      }
    }

    private void follow() throws InterruptedException {
      Holders holders = client.holders(text("resource"));
      while (true) {
        Optional<CurrentHolder> current = holders.next();
        emit(
            "holder",
            "token",
            current.map(it -> Long.toString(it.token())).orElse(null),
            "holder",
            current.map(CurrentHolder::holder).orElse(null));
      }
    }

    private void inspect(FencepostClient inspector) throws InterruptedException {
      LockState state = inspector.inspect(text("resource"));
      finish(
          "inspected",
          "token",
          state.token().map(String::valueOf).orElse(null),
          "holder",
          state.holder().orElse(null),
          "waiters",
          state.waiters());
    }

    private void list() throws InterruptedException {
      try {
        finish("listed", "grants", client.list(text("prefix")).toList());
      } catch (CallFailedException e) {
        if (Thread.interrupted()) {
          throw new InterruptedException();
        }
        throw e;
      }
    }

    private boolean isHeld() {
      try {
        if (heldExclusive != null) {
          heldExclusive.check();
          return true;
        }
        leases.forEach(Lease::check);
        return !leases.isEmpty();
      } catch (LeaseLostException e) {
        return false;
      }
    }

    private Duration remaining() {
      if (heldExclusive != null) {
        return heldExclusive.remaining();
      }
      if (heldGroup != null) {
        return heldGroup.remaining();
      }
      return leases.stream().map(Lease::remaining).min(Duration::compareTo).orElse(Duration.ZERO);
    }

    private HoldOptions options() {
      HoldOptions options = HoldOptions.defaults().withKeepAfterFailure(flag("keep_after_failure"));
      if (flag("release_on_mark_failed")) {
        options = options.withReleaseOnMarkFailed();
      }
      if (fields.has("ttl_ms")) {
        options = options.withTtl(duration("ttl_ms"));
      }
      if (fields.has("at_least_ms")) {
        options = options.withAtLeast(duration("at_least_ms"));
      }
      if (fields.has("at_most_ms")) {
        options = options.withAtMost(duration("at_most_ms"));
      }
      if (fields.has("owner")) {
        options = options.withOwner(text("owner"));
      }
      if (fields.has("timeout_ms")) {
        options = options.withTimeout(duration("timeout_ms"));
      }
      return fields.has("wait_ms") ? options.withWait(duration("wait_ms")) : options;
    }

    private int slots() {
      return fields.get("slots").getAsInt();
    }

    private List<String> resources() {
      return List.of(JSON.fromJson(fields.get("resources"), String[].class));
    }

    private Duration duration(String name) {
      return Duration.ofMillis(fields.get(name).getAsLong());
    }

    private boolean flag(String name) {
      return fields.has(name) && fields.get(name).getAsBoolean();
    }

    private String text(String name) {
      return fields.get(name).getAsString();
    }

    /** Emits the last event, after which the suite may use the id again. */
    private void finish(String event, Object... namesAndValues) {
      running.remove(id, this);
      emit(event, namesAndValues);
    }

    private void emit(String event, Object... namesAndValues) {
      var object = new LinkedHashMap<Object, Object>(Map.of("event", event, "id", id));
      for (int i = 0; i < namesAndValues.length; i += 2) {
        object.put(namesAndValues[i], namesAndValues[i + 1]);
      }
      OUT.println(JSON.toJson(object));
    }
  }
}
