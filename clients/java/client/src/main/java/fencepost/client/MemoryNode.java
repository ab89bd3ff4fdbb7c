package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.rpc.ErrorInfo;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.GuardOuterClass.AdmitRequest;
import fencepost.v1.GuardOuterClass.AdmitResponse;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.Ended;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.Granted;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.LeftHow;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.ResumeRequest;
import fencepost.v1.IssuerOuterClass.ResumeResponse;
import fencepost.v1.IssuerOuterClass.Token;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import fencepost.v1.IssuerOuterClass.WithdrawResponse;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.LongConsumer;
import java.util.function.LongSupplier;

/** The locking rules of a {@link MemoryCluster}, for the requests that this client makes. */
final class MemoryNode {
  /** How often to look for expired leases and waits while a call is open. */
  private static final long TICK_MS = 10;

  /** Like a real cluster, it forgets how older grants ended. */
  private static final int ENDINGS_MAX = 131_072;

  private static final int DEFAULT_PAGE_SIZE = 100;

  private static final String RETRY_AFTER_MS = "500";

  private static final Status OUTAGE =
      Status.UNAVAILABLE.withDescription("the cluster in memory is set to unavailable");

  private record Waiter(AcquireRequest request, Deadline end, Consumer<Object> reply) {}

  /** A resource that is held. */
  private static final class Lock {
    private final List<Waiter> queue = new ArrayList<>();
    private AcquireRequest request;
    private Grant grant;
    private Deadline expiry;

    /** Whether only a minimum hold keeps the grant. */
    private boolean isFinished;
  }

  private final ResponseHeader header;
  private final LongSupplier tokens;
  private final Map<String, Lock> locks = new HashMap<>();

  /** The keys of {@link #locks}, in the order of a List. */
  private final NavigableSet<String> held = new TreeSet<>(GroupAcquisition.BY_UTF_8);

  private final Map<Consumer<Object>, WatchRequest> watches = new HashMap<>();
  private final Map<Long, EndedHow> endings = new LinkedHashMap<>();
  private final Map<String, Long> marks = new HashMap<>();

  /** The request ids of the waiters that an outage has removed. */
  private final Set<ByteString> detached = new HashSet<>();

  /** Counts the changes of holders. A read returns it as its log position. */
  private long changes;

  private long lastToken;
  private boolean available = true;
  private boolean ticking;

  MemoryNode(String issuer, LongSupplier tokens) {
    this.tokens = tokens;
    String id = HexFormat.of().formatHex(Identities.requestId().toByteArray());
    header = ResponseHeader.newBuilder().setClusterId(id).setIssuer(issuer).build();
  }

  synchronized void handle(Object message, Consumer<Object> reply) {
    if (!available) {
      reply.accept(OUTAGE);
    } else if (message instanceof AdmitRequest request) {
      reply.accept(admit(request));
    } else if (message instanceof AcquireRequest request) {
      acquire(request, reply);
    } else if (message instanceof ResumeRequest request) {
      reply.accept(resume(request));
    } else if (message instanceof WithdrawRequest request) {
      reply.accept(withdraw(request));
    } else if (message instanceof RenewRequest request) {
      reply.accept(renew(request));
    } else if (message instanceof ReleaseRequest request) {
      reply.accept(release(request));
    } else if (message instanceof InspectRequest request) {
      reply.accept(inspect(request));
    } else if (message instanceof ListRequest request) {
      reply.accept(list(request));
    } else if (message instanceof WatchRequest request) {
      watch(request, reply);
    } else {
      reply.accept(StatusResponse.newBuilder().setHeader(header).setInTouch(true).build());
    }
  }

  synchronized void setAvailable(boolean available) {
    this.available = available;
    if (!available) {
      var open = new ArrayList<>(watches.keySet());
      watches.clear();
      for (Lock lock : locks.values()) {
        for (Waiter waiter : lock.queue) {
          detached.add(waiter.request.getRequestId());
          open.add(waiter.reply);
        }
        lock.queue.clear();
      }
      open.forEach(reply -> reply.accept(OUTAGE));
    }
  }

  /** Ends a watch. A waiter stays in its queue until it is withdrawn. */
  synchronized void cancel(Consumer<Object> reply) {
    watches.remove(reply);
  }

  /** Replaces the grant of a resource, and keeps its queue. */
  synchronized long occupy(String resource, LongConsumer notifyHolder) {
    Lock lock = markRevoked(resource, notifyHolder);
    var request = AcquireRequest.newBuilder().setResource(resource).setHolder("occupant");
    request.setTtlMs(Limits.FOREVER_MS);
    return grant(lock == null ? new Lock() : lock, request.build()).getToken().getValue();
  }

  synchronized void revoke(String resource, LongConsumer notifyHolder) {
    Lock lock = markRevoked(resource, notifyHolder);
    if (lock != null) {
      passOn(lock);
    }
  }

  /** Reports the token before another holder gets the lock. Returns null for a free resource. */
  private Lock markRevoked(String resource, LongConsumer notifyHolder) {
    Lock lock = find(resource);
    if (lock != null) {
      recordEnd(lock, EndedHow.ENDED_HOW_REVOKED);
      notifyHolder.accept(lock.grant.getToken().getValue());
    }
    return lock;
  }

  private void acquire(AcquireRequest request, Consumer<Object> reply) {
    Lock lock = find(request.getResource());
    var response = AcquireResponse.newBuilder().setHeader(header);
    if (detached.remove(request.getRequestId())) {
      response.getLeftBuilder().setHow(LeftHow.LEFT_HOW_DETACHED);
    } else if (lock != null && lock.request.getRequestId().equals(request.getRequestId())) {
      response.setGranted(granted(lock).setReplayed(true));
    } else if (isSharedLockInUse(request.getResource()) && !isQueued(lock, request)) {
      reply.accept(plainRefusal(request.getResource()));
      return;
    } else if (isPlainLockInUse(request.getResource()) && !isQueued(lock, request)) {
      reply.accept(sharedRefusal(SharedLockNames.nameOf(request.getResource()).orElseThrow()));
      return;
    } else if (lock == null) {
      response.setGranted(grant(new Lock(), request));
    } else if (request.getWaitMs() == 0) {
      response.getHeldBuilder().setHolder(lock.grant.getHolder());
    } else {
      lock.queue.removeIf(waiter -> waiter.request.getHolder().equals(request.getHolder()));
      lock.queue.add(new Waiter(request, Deadline.after(request.getWaitMs()), reply));
      startTicking();
      return;
    }
    reply.accept(response.build());
  }

  private boolean isSharedLockInUse(String name) {
    // "0" is the character after the slash.
    return SharedLockNames.nameOf(name).isEmpty()
        && List.copyOf(held.subSet(name + "/", name + "0")).stream()
            .filter(resource -> SharedLockNames.nameOf(resource).equals(Optional.of(name)))
            .anyMatch(part -> find(part) != null);
  }

  /** Returns whether this is a part of a shared lock whose name is in use as a plain lock. */
  private boolean isPlainLockInUse(String resource) {
    return SharedLockNames.nameOf(resource)
        .filter(name -> SharedLockNames.nameOf(name).isEmpty())
        .map(this::find)
        .filter(plain -> !plain.isFinished || !plain.queue.isEmpty())
        .isPresent();
  }

  private static boolean isQueued(Lock lock, AcquireRequest request) {
    return lock != null
        && lock.queue.stream()
            .anyMatch(waiter -> waiter.request.getRequestId().equals(request.getRequestId()));
  }

  private static StatusRuntimeException plainRefusal(String name) {
    String message =
        ("`%1$s` is in use as a shared lock, whose holders a plain lock does not exclude: take the"
                + " exclusive or the shared side, as in `fencepost hold %1$s --exclusive`, or use"
                + " another name")
            .formatted(name);
    return refusal(
        Status.Code.FAILED_PRECONDITION, message, ErrorInfo.newBuilder().setReason("REFUSED"));
  }

  private static StatusRuntimeException sharedRefusal(String name) {
    String message =
        ("`%1$s` is in use as a plain lock, which does not exclude the holders of a shared lock:"
             + " let its holder take the exclusive side, as in `fencepost hold %1$s --exclusive`,"
             + " or rename one of the locks")
            .formatted(name);
    var info =
        ErrorInfo.newBuilder().setReason("LIMIT").putMetadata("retry_after_ms", RETRY_AFTER_MS);
    return refusal(Status.Code.RESOURCE_EXHAUSTED, message, info);
  }

  private static StatusRuntimeException refusal(
      Status.Code code, String message, ErrorInfo.Builder info) {
    return StatusProto.toStatusRuntimeException(
        com.google.rpc.Status.newBuilder()
            .setCode(code.value())
            .setMessage(message)
            .addDetails(Any.pack(info.putMetadata("effect", "none").build()))
            .build());
  }

  /** No response is lost in memory, so a request that has had an effect is never repeated. */
  private ResumeResponse resume(ResumeRequest request) {
    Lock lock = find(request.getResource(), request.getHolder(), request.getToken());
    var response = ResumeResponse.newBuilder().setHeader(header);
    if (lock == null) {
      response.getRefusedBuilder().setHow(ended(request.getToken()).getHow());
    } else {
      recordEnd(lock, EndedHow.ENDED_HOW_SUPERSEDED);
      var acquire = lock.request.toBuilder().setRequestId(request.getRequestId());
      response.setGranted(grant(lock, acquire.setTtlMs(request.getTtlMs()).build()));
    }
    return response.build();
  }

  private WithdrawResponse withdraw(WithdrawRequest request) {
    Lock lock = find(request.getResource());
    var response = WithdrawResponse.newBuilder().setHeader(header);
    if (lock != null) {
      lock.queue.removeIf(waiter -> waiter.request.getRequestId().equals(request.getRequestId()));
      if (lock.request.getRequestId().equals(request.getRequestId())) {
        response.setGranted(granted(lock));
      }
    }
    return response.build();
  }

  private RenewResponse renew(RenewRequest request) {
    var response = RenewResponse.newBuilder().setHeader(header);
    for (RenewItem item : request.getItemsList()) {
      Lock lock = find(item.getResource(), item.getHolder(), item.getToken());
      if (lock == null) {
        response.addOutcomesBuilder().setEnded(ended(item.getToken()));
      } else {
        long ttlMs = item.getTtlMs() == 0 ? lock.grant.getTtlMs() : item.getTtlMs();
        lock.grant = lock.grant.toBuilder().setTtlMs(ttlMs).build();
        lock.expiry = Deadline.after(ttlMs);
        lock.isFinished |= item.getFinished();
        response.addOutcomesBuilder().getRenewedBuilder().setLeaseMs(ttlMs);
      }
    }
    return response.build();
  }

  private ReleaseResponse release(ReleaseRequest request) {
    Lock lock = find(request.getResource(), request.getHolder(), request.getToken());
    if (lock != null) {
      recordEnd(lock, EndedHow.ENDED_HOW_RELEASED);
      passOn(lock);
    }
    var response = ReleaseResponse.newBuilder().setHeader(header);
    if (endings.get(request.getToken()) == EndedHow.ENDED_HOW_RELEASED) {
      response.getReleasedBuilder();
    } else {
      response.setEnded(ended(request.getToken()));
    }
    return response.build();
  }

  private AdmitResponse admit(AdmitRequest request) {
    long required = marks.getOrDefault(request.getResource(), 0L) + (request.getOnce() ? 1 : 0);
    var response = AdmitResponse.newBuilder().setHeader(header);
    if (!request.getIssuer().equals(header.getIssuer())) {
      response.getForeignBuilder().setExpectedIssuer(header.getIssuer());
    } else if (request.getToken() < required) {
      response.getStaleBuilder().setRequired(required);
    } else if (request.getToken() > lastToken) {
      response.getAheadBuilder().setAdvice("use a token of this cluster in memory");
    } else {
      marks.put(request.getResource(), request.getToken());
      response.getAdmittedBuilder();
    }
    return response.build();
  }

  private InspectResponse inspect(InspectRequest request) {
    Lock lock = find(request.getResource());
    var response = InspectResponse.newBuilder().setHeader(header);
    if (lock != null) {
      var waiters = lock.queue.stream().map(waiter -> waiter.request.getHolder()).toList();
      response.setGrant(lock.grant).setQueue(waiters.size());
      response.setPosition(waiters.indexOf(request.getHolder()) + 1);
    }
    response.getHeaderBuilder().setAppliedIndex(changes);
    return response.build();
  }

  /** The token of a page is the last resource of the page before it. */
  private ListResponse list(ListRequest request) {
    var response = ListResponse.newBuilder().setHeader(header);
    int size = request.getPageSize() == 0 ? DEFAULT_PAGE_SIZE : request.getPageSize();
    String after = request.getPageToken();
    String resource = after.isEmpty() ? held.ceiling(request.getPrefix()) : held.higher(after);
    while (resource != null && resource.startsWith(request.getPrefix())) {
      if (response.getGrantsCount() == size) {
        response.setNextPageToken(response.getGrants(size - 1).getResource());
        break;
      }
      Lock lock = find(resource);
      if (lock != null) {
        response.addGrants(lock.grant);
      }
      resource = held.higher(resource);
    }
    response.getHeaderBuilder().setAppliedIndex(changes);
    return response.build();
  }

  /** There is no history, so the watch of a prefix fails if it may have missed a change. */
  private void watch(WatchRequest request, Consumer<Object> reply) {
    if (request.hasResource()) {
      find(request.getResource());
      watches.put(reply, request);
      // The client ignores this message if it changes nothing.
      reply.accept(events(request.getResource(), Grant.getDefaultInstance()));
    } else if (request.getAfter().getIndex() == changes) {
      watches.put(reply, request);
      reply.accept(WatchResponse.newBuilder().setHeader(header).build());
    } else {
      reply.accept(Status.OUT_OF_RANGE);
    }
    startTicking();
  }

  /** Applies the expiries that are due. Returns null if the resource is free. */
  private Lock find(String resource) {
    Lock lock = locks.get(resource);
    if (lock == null) {
      return null;
    }
    for (Waiter waiter : lock.queue.stream().filter(it -> it.end.hasPassed()).toList()) {
      lock.queue.remove(waiter);
      var response = AcquireResponse.newBuilder().setHeader(header);
      response.getLeftBuilder().setHow(LeftHow.LEFT_HOW_WAITED_OUT);
      waiter.reply.accept(response.build());
    }
    if (lock.expiry.hasPassed()) {
      recordEnd(lock, EndedHow.ENDED_HOW_EXPIRED);
      passOn(lock);
    }
    return locks.get(resource);
  }

  private Lock find(String resource, String holder, long token) {
    Lock lock = find(resource);
    return lock != null
            && lock.grant.getToken().getValue() == token
            && lock.grant.getHolder().equals(holder)
        ? lock
        : null;
  }

  private void passOn(Lock lock) {
    if (lock.queue.isEmpty()) {
      locks.remove(lock.grant.getResource());
      held.remove(lock.grant.getResource());
      publish(lock.grant.getResource(), lock.grant);
    } else {
      Waiter next = lock.queue.remove(0);
      Granted.Builder granted = grant(lock, next.request).setAfterWait(true);
      next.reply.accept(AcquireResponse.newBuilder().setHeader(header).setGranted(granted).build());
    }
  }

  private Granted.Builder grant(Lock lock, AcquireRequest request) {
    Grant previous = lock.grant;
    lastToken = tokens.getAsLong();
    lock.request = request;
    lock.isFinished = false;
    lock.grant =
        Grant.newBuilder()
            .setResource(request.getResource())
            .setHolder(request.getHolder())
            .setToken(Token.newBuilder().setValue(lastToken))
            .setTtlMs(request.getTtlMs())
            .build();
    lock.expiry = Deadline.after(request.getTtlMs());
    locks.put(request.getResource(), lock);
    held.add(request.getResource());
    publish(request.getResource(), previous);
    return granted(lock);
  }

  private static Granted.Builder granted(Lock lock) {
    return Granted.newBuilder().setToken(lock.grant.getToken()).setLeaseMs(lock.grant.getTtlMs());
  }

  private Ended.Builder ended(long token) {
    return Ended.newBuilder().setHow(endings.getOrDefault(token, EndedHow.ENDED_HOW_UNSPECIFIED));
  }

  private void recordEnd(Lock lock, EndedHow how) {
    endings.put(lock.grant.getToken().getValue(), how);
    if (endings.size() > ENDINGS_MAX) {
      endings.remove(endings.keySet().iterator().next());
    }
  }

  private void publish(String resource, Grant previous) {
    changes++;
    // A reply can cancel its watch.
    Map.copyOf(watches)
        .forEach((reply, watched) -> {
          if (watched.hasPrefix()
              ? resource.startsWith(watched.getPrefix())
              : resource.equals(watched.getResource())) {
            reply.accept(events(resource, previous));
          }
        });
  }

  /** Reports the end of the previous grant, unless that is null, and then the current grant. */
  private WatchResponse events(String resource, Grant previous) {
    Lock lock = locks.get(resource);
    var response = WatchResponse.newBuilder().setHeader(header);
    if (previous != null) {
      WatchEventKind kind =
          switch (ended(previous.getToken().getValue()).getHow()) {
            case ENDED_HOW_EXPIRED -> WatchEventKind.WATCH_EVENT_KIND_EXPIRED;
            case ENDED_HOW_REVOKED -> WatchEventKind.WATCH_EVENT_KIND_REVOKED;
            case ENDED_HOW_SUPERSEDED -> WatchEventKind.WATCH_EVENT_KIND_SUPERSEDED;
            default -> WatchEventKind.WATCH_EVENT_KIND_RELEASED;
          };
      response.addEventsBuilder().setResource(resource).setKind(kind).setToken(previous.getToken());
    }
    if (lock != null) {
      response
          .addEventsBuilder()
          .setResource(resource)
          .setKind(WatchEventKind.WATCH_EVENT_KIND_GRANTED)
          .setHolder(lock.grant.getHolder())
          .setToken(lock.grant.getToken());
    }
    return response.build();
  }

  private void startTicking() {
    if (!ticking) {
      CompletableFuture.delayedExecutor(TICK_MS, MILLISECONDS, Runnable::run).execute(this::tick);
      ticking = true;
    }
  }

  private synchronized void tick() {
    ticking = false;
    List.copyOf(locks.keySet()).forEach(this::find);
    if (!watches.isEmpty() || locks.values().stream().anyMatch(lock -> !lock.queue.isEmpty())) {
      startTicking();
    }
  }
}
