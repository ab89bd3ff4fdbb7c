package fencepost.spring;

import fencepost.client.ClientOptions;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.MarksTable;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.format.datetime.standard.DurationFormatterUtils;

/**
 * The settings. Spring Boot also finds them in the FENCEPOST_* variables, so the names must match.
 * IDEs show the following descriptions as plain text.
 *
 * @param endpoints Nodes, each as host:port. The default is the nodes of "fencepost dev".
 * @param timeout Time limit of a call, with retries but without its wait. The default is 10s.
 * @param clusterId Id of the only cluster to accept, as "fencepost status" prints it.
 * @param holder Start of holder names. The default is user@host:pid.
 * @param singleCalls Whether to make a gRPC call for each request, instead of sharing a stream.
 * @param followMembers Whether to also use the other members of the cluster. The default is true.
 * @param ca Path of the PEM file with the CA of the nodes. It turns on TLS.
 * @param cert Path of the PEM file with the client's certificate.
 * @param key Path of the PEM file with the certificate's key, in PKCS #8.
 * @param accessTokenFile Path of the file with the access token.
 * @param guard Settings of the guard.
 */
@ConfigurationProperties("fencepost")
record FencepostProperties(
    @DefaultValue List<String> endpoints,
    String timeout,
    String clusterId,
    String holder,
    Boolean singleCalls,
    Boolean followMembers,
    String ca,
    String cert,
    String key,
    String accessTokenFile,
    @DefaultValue Guard guard) {

  /**
   * The settings of the guard.
   *
   * @param table Table of marks, as "table" or "schema.table".
   * @param issuer Only issuer whose tokens the guard accepts. Set it in production.
   */
  record Guard(@DefaultValue("fencing_marks") String table, String issuer) {
    MarksTable toMarksTable() {
      var marks = new MarksTable(table);
      return issuer == null ? marks : marks.withIssuer(issuer);
    }
  }

  ClientOptions toOptions() {
    var options = ClientOptions.defaults();
    nonBlank(String.join(",", endpoints)).ifPresent(options::endpoints);
    nonBlank(timeout).map(FencepostProperties::parseTimeout).ifPresent(options::timeout);
    nonBlank(clusterId).ifPresent(options::clusterId);
    nonBlank(holder).ifPresent(options::holder);
    options.singleCalls(Boolean.TRUE.equals(singleCalls));
    options.followMembers(!Boolean.FALSE.equals(followMembers));
    nonBlank(ca).map(Path::of).ifPresent(options::ca);
    nonBlank(accessTokenFile).map(Path::of).ifPresent(options::accessTokenFile);
    return options.certificate(
        nonBlank(cert).map(Path::of).orElse(null), nonBlank(key).map(Path::of).orElse(null));
  }

  /** A blank value counts as unset, as in {@link ClientOptions#fromEnv}. */
  private static Optional<String> nonBlank(String value) {
    return Optional.ofNullable(value).map(String::strip).filter(text -> !text.isEmpty());
  }

  /** Unlike the commands, Spring Boot's binder would take "30" as 30 ms, and refuse "1m 30s". */
  private static Duration parseTimeout(String text) {
    if (Character.isDigit(text.charAt(text.length() - 1))) {
      throw invalidTimeout(text);
    }
    try {
      return DurationFormatterUtils.detectAndParse(text);
    } catch (IllegalArgumentException e) {
      throw invalidTimeout(text);
    }
  }

  private static InvalidArgumentException invalidTimeout(String text) {
    return new InvalidArgumentException(
        "fencepost.timeout", "must be a whole number with the unit ms, s, m or h, but is " + text);
  }
}
