package fencepost.guard;

import static fencepost.guard.ForeignTokenException.FOREIGN_RESOURCE;
import static fencepost.guard.InvalidArgumentException.required;
import static jakarta.servlet.http.HttpServletResponse.SC_BAD_REQUEST;
import static jakarta.servlet.http.HttpServletResponse.SC_FORBIDDEN;
import static java.nio.charset.StandardCharsets.UTF_8;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Collections;
import java.util.Enumeration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * Reads the fencing headers of requests. It responds with 400 to missing or invalid ones, with 403
 * to a token of another resource or issuer, and with 409 if the handler throws {@link
 * StaleTokenException}. A {@link ForeignTokenException} of the handler is a 403, and a 400 follows
 * if its guard needs an issuer that the request did not name. GET, HEAD, OPTIONS and TRACE need no
 * token.
 *
 * <p>The filter does not compare tokens, because a newer holder could write between that check and
 * the handler's write. The handler must pass {@link #sequencer} to a guarded write.
 *
 * <p>The filter can be mapped to all dispatcher types. It does not check error pages, and an
 * admitted request can continue at a target without a resource, such as a view.
 */
public final class FencingFilter implements Filter {
  /** Receives the requests that an observing filter passes on without a token. */
  @FunctionalInterface
  public interface Observer {
    /**
     * Runs once for such a request, before its handler. The filter logs an exception, and
     * continues.
     *
     * @param result {@code missing}, {@code invalid} or {@code foreign}
     * @param message the error that an enforcing filter would send
     */
    void report(String result, HttpServletRequest request, String message);
  }

  /**
   * Accepts a token for any resource. Pass it to the constructor only if the handler chooses what
   * it writes by the resource of {@link #sequencer}, and by nothing else in the request.
   */
  public static final Function<HttpServletRequest, String> RESOURCE_OF_TOKEN =
      request -> headers(request).sequencer(false).resource();

  private record Refusal(String result, int status, String message) {}

  private static final String ATTRIBUTE = Sequencer.class.getName();
  private static final String REPORTED = Observer.class.getName();
  private static final Set<String> SAFE_METHODS = Set.of("GET", "HEAD", "OPTIONS", "TRACE");
  private static final String FOREIGN_ISSUER = "foreign fencing token: it is from another issuer";
  private static final long JSON_NUMBER_MAX = 1L << 53;

  /** A chain of causes can be a cycle. */
  private static final int CAUSES_MAX = 32;

  private final Function<HttpServletRequest, String> resourceOf;
  private final Optional<String> issuer;

  /** Null if the filter enforces. */
  private final Observer observer;

  /**
   * Creates a filter that accepts any issuer.
   *
   * @param resourceOf returns the resource whose lock protects the target of a request, or null if
   *     there is none. See also {@link #RESOURCE_OF_TOKEN}.
   */
  public FencingFilter(Function<HttpServletRequest, String> resourceOf) {
    this(resourceOf, Optional.empty(), null);
  }

  private FencingFilter(
      Function<HttpServletRequest, String> resourceOf, Optional<String> issuer, Observer observer) {
    if (resourceOf == null) {
      throw new InvalidArgumentException(
          "resourceOf",
          "must not be null: pass a function that returns the resource that a request writes, or"
              + " RESOURCE_OF_TOKEN if the handler writes exactly the token's resource");
    }
    this.resourceOf = resourceOf;
    this.issuer = issuer;
    this.observer = observer;
  }

  /** Returns a filter that also requires this name in X-Fencing-Issuer. */
  public FencingFilter withIssuer(String name) {
    return new FencingFilter(
        resourceOf, Optional.of(Names.check("issuer", name, Names.ISSUER_CHARS_MAX)), observer);
  }

  /**
   * Returns a filter for a rollout. It reports missing, invalid and foreign headers, and passes the
   * request on without a {@link #sequencer}. It still sends the refusals of the handler's guard,
   * such as the 409.
   */
  public FencingFilter observe(Observer observer) {
    return new FencingFilter(resourceOf, issuer, required("observer", observer));
  }

  /**
   * Returns what the request presented. It is empty if no token was needed, the filter has only
   * reported the request, or it did not run.
   */
  public static Optional<Sequencer> sequencer(ServletRequest request) {
    return Optional.ofNullable((Sequencer) required("request", request).getAttribute(ATTRIBUTE));
  }

  @Override
  public void doFilter(ServletRequest request, ServletResponse servletResponse, FilterChain chain)
      throws IOException, ServletException {
    var response = (HttpServletResponse) servletResponse;
    if (!admit((HttpServletRequest) request, response)) {
      return;
    }
    // A refusal discards what the handler has set, but keeps the headers of earlier filters.
    var earlier = new LinkedHashMap<String, List<String>>();
    response
        .getHeaderNames()
        .forEach(name -> earlier.put(name, List.copyOf(response.getHeaders(name))));
    try {
      chain.doFilter(request, response);
    } catch (IOException | ServletException | RuntimeException e) {
      if (refusalIn(request, e).isEmpty() || response.isCommitted()) {
        throw e;
      }
      response.reset();
      earlier.keySet().removeIf(response::containsHeader);
      earlier.forEach((name, values) -> values.forEach(value -> response.addHeader(name, value)));
      tryRefuse(request, response, e);
      if (request.isAsyncStarted()) {
        request.getAsyncContext().complete();
      }
    }
  }

  /**
   * Sends the filter's response if the error or one of its causes refuses the request's token. Use
   * it where exceptions do not reach the filter.
   *
   * @return false if the error is another one, and nothing was sent
   */
  public static boolean tryRefuse(
      ServletRequest request, HttpServletResponse response, Throwable error) throws IOException {
    required("response", response);
    Throwable refusal = refusalIn(request, required("error", error)).orElse(null);
    if (refusal instanceof StaleTokenException stale) {
      refuse(response, stale);
    } else if (refusal instanceof ForeignTokenException foreign) {
      reject(
          response,
          SC_FORBIDDEN,
          foreign.isForAnotherResource() ? FOREIGN_RESOURCE : FOREIGN_ISSUER + foreign.advice());
    } else if (refusal != null) {
      reject(response, SC_BAD_REQUEST, Sequencer.ISSUER_HEADER + " is missing");
    }
    return refusal != null;
  }

  /** Sends the 409 for a stale token. Use it where the exception does not reach the filter. */
  public static void refuse(HttpServletResponse response, StaleTokenException stale)
      throws IOException {
    required("stale", stale);
    required("response", response)
        .setHeader(Sequencer.REQUIRED_HEADER, Long.toString(stale.required()));
    send(
        response,
        HttpServletResponse.SC_CONFLICT,
        "{\"error\":\"stale fencing token\",\"presented\":%s,\"required\":%s}"
            .formatted(json(stale.presented()), json(stale.required())));
  }

  /** Returns whether the request may continue. If not, it has sent the response. */
  private boolean admit(HttpServletRequest request, HttpServletResponse response)
      throws IOException {
    // A refusal of an error page would hide the error, and claim that nothing was written.
    if (request.getDispatcherType() == DispatcherType.ERROR) {
      return true;
    }
    if (SAFE_METHODS.contains(request.getMethod())
        && values(request, Sequencer.TOKEN_HEADER).isEmpty()) {
      return true;
    }
    Refusal refusal = check(request);
    if (refusal == null) {
      return true;
    }
    if (observer == null) {
      return reject(response, refusal.status, refusal.message);
    }
    request.removeAttribute(ATTRIBUTE); // An earlier dispatch may have had another target.
    if (request.getAttribute(REPORTED) == null) {
      request.setAttribute(REPORTED, true);
      report(request, refusal);
    }
    return true;
  }

  private void report(HttpServletRequest request, Refusal refusal) {
    try {
      observer.report(refusal.result, request, refusal.message);
    } catch (Throwable e) { // Kotlin also throws checked exceptions.
      System.getLogger("fencepost.guard")
          .log(System.Logger.Level.WARNING, "the observer has failed; the request continues", e);
    }
  }

  /** Returns what is wrong with the headers, or stores their sequencer and returns null. */
  private Refusal check(HttpServletRequest request) {
    Sequencer presented;
    try {
      presented = headers(request).sequencer(issuer.isPresent());
    } catch (InvalidArgumentException e) {
      boolean missing = values(request, Sequencer.TOKEN_HEADER).isEmpty();
      return new Refusal(missing ? "missing" : "invalid", SC_BAD_REQUEST, e.getMessage());
    }
    String target = resourceOf.apply(request);
    boolean continues =
        target == null
            && request.getDispatcherType() != DispatcherType.REQUEST
            && presented.equals(request.getAttribute(ATTRIBUTE));
    if (!continues && !presented.resource().equals(target)) {
      return new Refusal(target == null ? "invalid" : "foreign", SC_FORBIDDEN, FOREIGN_RESOURCE);
    }
    if (issuer.isPresent() && !issuer.equals(presented.issuer())) {
      return new Refusal("foreign", SC_FORBIDDEN, FOREIGN_ISSUER);
    }
    request.setAttribute(ATTRIBUTE, presented);
    return null;
  }

  private static Headers headers(HttpServletRequest request) {
    return new Headers(name -> values(request, name));
  }

  /** Many wrappers and mocks implement only getHeader, and getHeaders may return null. */
  private static List<String> values(HttpServletRequest request, String name) {
    Enumeration<String> values = request.getHeaders(name);
    return values != null && values.hasMoreElements()
        ? Collections.list(values)
        : Stream.ofNullable(request.getHeader(name)).toList();
  }

  /** Returns the error or its cause, if that refuses the request's token. */
  private static Optional<Throwable> refusalIn(ServletRequest request, Throwable error) {
    boolean lacksIssuer = sequencer(request).filter(token -> token.issuer().isEmpty()).isPresent();
    return Stream.iterate(error, Objects::nonNull, Throwable::getCause)
        .limit(CAUSES_MAX)
        .filter(cause ->
            cause instanceof StaleTokenException
                || cause instanceof ForeignTokenException
                || lacksIssuer
                    && cause instanceof InvalidArgumentException invalid
                    && "issuer".equals(invalid.field()))
        .findFirst();
  }

  private static String json(long token) {
    return token <= JSON_NUMBER_MAX ? Long.toString(token) : "\"" + token + "\"";
  }

  /**
   * Sends an error and returns false. No message contains text of the request, so none needs
   * escaping.
   */
  private static boolean reject(HttpServletResponse response, int status, String message)
      throws IOException {
    send(response, status, "{\"error\":\"" + message + "\"}");
    return false;
  }

  private static void send(HttpServletResponse response, int status, String json)
      throws IOException {
    response.resetBuffer();
    response.setStatus(status);
    response.setContentType("application/json");
    try {
      response.getOutputStream().write(json.getBytes(UTF_8));
    } catch (IllegalStateException e) {
      // The handler has chosen the writer, and a response cannot have both.
      response.getWriter().write(json);
    }
  }
}
