package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.guard.InvalidArgumentException;
import java.net.InetAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.time.InstantSource;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ThreadFactory;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The settings of a client. Each method changes this object; a client reads it once. */
public final class ClientOptions {
  private static final Pattern ENDPOINT =
      Pattern.compile("(?:https?://)?((?:[\\w.-]{1,253}|\\[[\\p{XDigit}:.]+]):(\\d{1,5}))/?");
  private static final Pattern DURATION_PART =
      Pattern.compile("(\\d{1,9}(?:\\.\\d+)?) *([a-z]+) *");

  List<String> endpoints = List.of("127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102");
  boolean hasHttpsEndpoint;
  long timeoutMs = 10_000;
  boolean singleCalls;
  boolean followMembers = true;
  InstantSource wallClock = InstantSource.system();
  Endpoint.Resolver resolver = InetAddress::getAllByName;
  ThreadFactory threadFactory = Thread::new;
  long reloadMs = Credentials.RELOAD_MS;
  int failedCleanupMax = Cleanup.FAILED_MAX;

  // These are null unless they are set.
  String clusterId;
  String holder;
  Path ca;
  Path certificate;
  Path key;
  Path accessTokenFile;
  Listener listener;

  private ClientOptions() {}

  /** Returns the settings for {@code fencepost dev}, and ignores the environment. */
  public static ClientOptions defaults() {
    return new ClientOptions();
  }

  /** Returns the settings in the FENCEPOST_* variables, which the commands also read. */
  public static ClientOptions fromEnv() {
    return fromEnv(System.getenv());
  }

  static ClientOptions fromEnv(Map<String, String> environment) {
    var options = new ClientOptions();
    Function<String, Optional<String>> variable =
        name ->
            Optional.ofNullable(environment.get("FENCEPOST_" + name))
                .map(String::strip)
                .filter(value -> !value.isEmpty());
    variable.apply("ENDPOINTS").ifPresent(options::endpoints);
    variable.apply("TIMEOUT").map(ClientOptions::parseTimeout).ifPresent(options::timeout);
    variable.apply("CLUSTER_ID").ifPresent(options::clusterId);
    variable.apply("HOLDER").ifPresent(options::holder);
    variable
        .apply("SINGLE_CALLS")
        .map(text -> parseSwitch("singleCalls", "SINGLE_CALLS", text))
        .ifPresent(options::singleCalls);
    variable
        .apply("FOLLOW_MEMBERS")
        .map(text -> parseSwitch("followMembers", "FOLLOW_MEMBERS", text))
        .ifPresent(options::followMembers);
    variable.apply("CA").map(Path::of).ifPresent(options::ca);
    variable.apply("ACCESS_TOKEN_FILE").map(Path::of).ifPresent(options::accessTokenFile);
    return options.certificate(
        variable.apply("CERT").map(Path::of).orElse(null),
        variable.apply("KEY").map(Path::of).orElse(null));
  }

  /**
   * Sets the nodes, each as {@code host:port} or as a list with commas. See also {@link
   * #followMembers}. A name stands for all its addresses. The prefix {@code https://} needs {@link
   * #ca}.
   */
  public ClientOptions endpoints(String... addresses) {
    List<String> texts =
        Stream.of(String.join(",", required("endpoints", addresses)).split(","))
            .map(String::strip)
            .filter(address -> !address.isEmpty())
            .toList();
    List<String> parsed = texts.stream().map(ClientOptions::parseEndpoint).distinct().toList();
    if (parsed.isEmpty()) {
      throw new InvalidArgumentException("endpoints", "must contain at least one host:port");
    }
    endpoints = parsed;
    hasHttpsEndpoint = texts.stream().anyMatch(text -> text.startsWith("https://"));
    return this;
  }

  /**
   * Sets how long a call may take, with retries but without its wait. The default is 10 s. In a
   * burst, the time in the client's queue postpones a call's deadline, for as long as the cluster
   * completes the calls ahead of it.
   */
  public ClientOptions timeout(Duration timeout) {
    timeoutMs = Limits.check("timeout", timeout, 1, Limits.DAY_MS);
    return this;
  }

  /**
   * Accepts only the cluster with this id, which {@code fencepost status} prints. The first call
   * then does not wait up to 200 ms for an endpoint that is far or off.
   */
  public ClientOptions clusterId(String id) {
    if (id == null || !id.matches("\\p{XDigit}{32}")) {
      throw new InvalidArgumentException("clusterId", "must have 32 hexadecimal digits");
    }
    clusterId = id.toLowerCase(Locale.ROOT);
    return this;
  }

  /**
   * Sets the start of holder names, instead of {@code user@host:pid}. Each hold keeps the first 44
   * characters, and adds a colon and 10 random hexadecimal digits.
   */
  public ClientOptions holder(String name) {
    Identities.checkHolder(name);
    holder = name;
    return this;
  }

  /**
   * Makes a gRPC call for each request. By default, acquires and releases share a stream, which
   * takes less CPU time, unless a proxy refuses or buffers it.
   */
  public ClientOptions singleCalls(boolean only) {
    singleCalls = only;
    return this;
  }

  /**
   * Sets whether the client also uses the other members of the cluster, as it does by default. It
   * does so only if an endpoint is the address that its node advertises, so it bypasses no proxy.
   */
  public ClientOptions followMembers(boolean follow) {
    followMembers = follow;
    return this;
  }

  /** Connects with TLS, and only to nodes whose certificates come from a CA in this PEM file. */
  public ClientOptions ca(Path file) {
    ca = required("ca", file);
    return this;
  }

  /**
   * Identifies the client by a certificate and its PKCS #8 key, in PEM files. Needs {@link #ca}.
   */
  public ClientOptions certificate(Path certificateFile, Path keyFile) {
    if ((certificateFile == null) != (keyFile == null)) {
      throw new InvalidArgumentException("certificate", "and key must be set together");
    }
    certificate = certificateFile;
    key = keyFile;
    return this;
  }

  /** Identifies the client by the access token in this file. Needs {@link #ca}. */
  public ClientOptions accessTokenFile(Path file) {
    accessTokenFile = required("accessTokenFile", file);
    return this;
  }

  /**
   * Sets the one listener for the client's events. It runs on a separate thread, and cannot delay a
   * renewal. If it is 65,536 events behind, the client drops new ones.
   */
  public ClientOptions listener(Listener listener) {
    this.listener = required("listener", listener);
    return this;
  }

  /** Leaves out the paths, because people put the secret itself there by mistake. */
  String describe() {
    return ("timeout=%dms, clusterId=%s, singleCalls=%s, tls=%s, certificate=%s, accessToken=%s,"
            + " followMembers=%s")
        .formatted(
            timeoutMs,
            clusterId == null ? "(any)" : clusterId,
            singleCalls,
            ca != null,
            certificate != null,
            accessTokenFile != null,
            followMembers);
  }

  static boolean isHostAndPort(String address) {
    try {
      return parseEndpoint(address).equals(address);
    } catch (InvalidArgumentException e) {
      return false;
    }
  }

  private static String parseEndpoint(String address) {
    Matcher parts = ENDPOINT.matcher(address);
    int port = parts.matches() ? Integer.parseInt(parts.group(2)) : 0;
    if (port < 1 || port > 65_535) {
      throw new InvalidArgumentException(
          "endpoints", "must be host:port, with a port from 1 to 65535");
    }
    return parts.group(1);
  }

  private static boolean parseSwitch(String field, String variable, String text) {
    return switch (text.toLowerCase(Locale.ROOT)) {
      case "true", "1" -> true;
      case "false", "0" -> false;
      default ->
          throw new InvalidArgumentException(
              field, "(FENCEPOST_" + variable + ") must be true, 1, false or 0");
    };
  }

  private static Duration parseTimeout(String text) {
    double ms =
        DURATION_PART
            .matcher(text)
            .results()
            .mapToDouble(part -> Double.parseDouble(part.group(1)) * unitMs(part.group(2)))
            .sum();
    if (Double.isNaN(ms) || !DURATION_PART.matcher(text).replaceAll("").isEmpty()) {
      throw new InvalidArgumentException(
          "timeout", "must be a number with a unit, such as 500ms, 30s or 1m");
    }
    return Duration.ofMillis(Math.round(ms));
  }

  private static double unitMs(String unit) {
    return switch (unit) {
      case "ms", "msec", "millis" -> 1;
      case "s", "sec", "secs", "second", "seconds" -> 1_000;
      case "m", "min", "mins", "minute", "minutes" -> 60_000;
      case "h", "hr", "hrs", "hour", "hours" -> 3_600_000;
      case "d", "day", "days" -> Limits.DAY_MS;
      default -> Double.NaN;
    };
  }
}
