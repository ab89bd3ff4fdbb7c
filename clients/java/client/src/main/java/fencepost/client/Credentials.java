package fencepost.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import fencepost.guard.InvalidArgumentException;
import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The contents of the files for TLS and access control. */
final class Credentials {
  private static final int FILE_BYTES_MAX = 1 << 20;
  private static final Pattern ENCRYPTED_KEY =
      Pattern.compile("BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED");
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final Path ca;
  private final Path certificate;
  private final Path key;
  private final String accessToken;
  private volatile ChannelCredentials channel;

  Credentials(ClientOptions options) {
    if (options.ca == null && (options.certificate != null || options.accessTokenFile != null)) {
      throw new InvalidArgumentException(
          "ca", "must be set to use a certificate or an access token");
    }
    if (options.ca == null && options.hasHttpsEndpoint) {
      throw new InvalidArgumentException(
          "endpoints", "with https:// need TLS: set FENCEPOST_CA or ClientOptions.ca");
    }
    accessToken =
        options.accessTokenFile == null ? null : read("accessTokenFile", options.accessTokenFile);
    if (accessToken != null && !accessToken.matches("[!-~]+")) {
      throw new InvalidArgumentException(
          "accessTokenFile", "must contain one token and nothing else");
    }
    ca = options.ca;
    certificate = options.certificate;
    key = options.key;
    channel = ca == null ? InsecureChannelCredentials.create() : tls();
  }

  ChannelCredentials channel() {
    return channel;
  }

  /** Reads the PEM files again, unless one is a pipe, which can be read only once. */
  void reload() {
    if (ca != null
        && Stream.of(ca, certificate, key)
            .filter(Objects::nonNull)
            .allMatch(Files::isRegularFile)) {
      try {
        channel = tls();
      } catch (InvalidArgumentException e) {
        // While the files are being replaced, the previous ones stay in use.
      }
    }
  }

  /** Returns the headers for each call. */
  Metadata headers() {
    var headers = new Metadata();
    if (accessToken != null) {
      headers.put(AUTHORIZATION, "Bearer " + accessToken);
    }
    return headers;
  }

  private ChannelCredentials tls() {
    var builder = TlsChannelCredentials.newBuilder();
    try {
      builder.trustManager(pem("ca", ca, "CERTIFICATE"));
      if (certificate != null) {
        builder.keyManager(
            pem("certificate", certificate, "CERTIFICATE"), pem("key", key, "PRIVATE KEY"));
      }
    } catch (IOException e) {
      throw new IllegalStateException("cannot read from memory", e);
    }
    ChannelCredentials tls = builder.build();
    try {
      NetworkChannels.parse(tls);
    } catch (RuntimeException e) {
      // gRPC does not say which file it refuses.
      throw new InvalidArgumentException(
          "ca", "or the certificate or key is damaged: " + e.getMessage());
    }
    return tls;
  }

  /**
   * Returns only the blocks with a label. gRPC refuses a certificate file that also has the key.
   */
  static InputStream pem(String field, Path file, String label) {
    String content = read(field, file);
    if (field.equals("key") && ENCRYPTED_KEY.matcher(content).find()) {
      throw new InvalidArgumentException(
          field, "is encrypted; decrypt it with \"openssl pkey\": " + file);
    }
    String text =
        Pattern.compile(
                "-----BEGIN %1$s-----.*?-----END %1$s-----".formatted(label), Pattern.DOTALL)
            .matcher(content)
            .results()
            .map(block -> block.group() + "\n")
            .collect(Collectors.joining());
    if (text.isEmpty()) {
      throw new InvalidArgumentException(
          field, "must be a PEM file with BEGIN " + label + ": " + file);
    }
    return new ByteArrayInputStream(text.getBytes(UTF_8));
  }

  private static String read(String field, Path file) {
    try (InputStream stream = Files.newInputStream(file)) {
      byte[] bytes = stream.readNBytes(FILE_BYTES_MAX + 1);
      if (bytes.length > FILE_BYTES_MAX) {
        throw new InvalidArgumentException(field, "is larger than 1 MiB: " + file);
      }
      return new String(bytes, UTF_8).replaceFirst("^\uFEFF", "").strip();
    } catch (IOException e) {
      // Without the path, because people put the secret itself there by mistake.
      String reason = e instanceof FileSystemException named ? named.getReason() : e.getMessage();
      throw new InvalidArgumentException(
          field, "cannot be read: " + Objects.toString(reason, e.getClass().getSimpleName()));
    }
  }
}
