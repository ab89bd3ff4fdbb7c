package fencepost.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import fencepost.guard.InvalidArgumentException;
import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;

/** The contents of the files for TLS and access control. */
final class Credentials {
  private static final int FILE_BYTES_MAX = 1 << 20;
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final ChannelCredentials channel;
  private final String accessToken;

  Credentials(ClientOptions options) {
    if (options.ca == null && (options.certificate != null || options.accessTokenFile != null)) {
      throw new InvalidArgumentException(
          "ca", "must be set to use a certificate or an access token");
    }
    accessToken =
        options.accessTokenFile == null ? null : read("accessTokenFile", options.accessTokenFile);
    if (accessToken != null && !accessToken.matches("[!-~]+")) {
      throw new InvalidArgumentException(
          "accessTokenFile", "must contain one token and nothing else");
    }
    channel = options.ca == null ? InsecureChannelCredentials.create() : tls(options);
  }

  ManagedChannelBuilder<?> channelTo(String address) {
    try {
      return Grpc.newChannelBuilder(
          "dns:///" + address.replace("[", "%5B").replace("]", "%5D"), channel);
    } catch (RuntimeException e) {
      // gRPC parses the PEM files here, and does not say which one it refuses.
      if (channel instanceof TlsChannelCredentials) {
        throw new InvalidArgumentException(
            "ca", "or the certificate or key is damaged: " + e.getMessage());
      }
      throw e;
    }
  }

  /** Returns new headers for one call. */
  Metadata headers() {
    var headers = new Metadata();
    if (accessToken != null) {
      headers.put(AUTHORIZATION, "Bearer " + accessToken);
    }
    return headers;
  }

  private static ChannelCredentials tls(ClientOptions options) {
    try {
      var tls =
          TlsChannelCredentials.newBuilder().trustManager(pem("ca", options.ca, "CERTIFICATE"));
      if (options.certificate != null) {
        tls.keyManager(
            pem("certificate", options.certificate, "CERTIFICATE"),
            pem("key", options.key, "PRIVATE KEY"));
      }
      return tls.build();
    } catch (IOException e) {
      throw new IllegalStateException("cannot read from memory", e);
    }
  }

  private static InputStream pem(String field, Path file, String label) {
    String text = read(field, file);
    if (!text.contains("-----BEGIN " + label + "-----")) {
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
      throw new InvalidArgumentException(field, "cannot be read: " + e);
    }
  }
}
