package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.grpc.ServerCredentials;
import io.grpc.TlsServerCredentials;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;

/** Makes certificates with the JDK's keytool. */
final class SelfSigned {
  private static final String PASSWORD = "password";

  /** Each run of keytool takes about a second. */
  private static final Map<String, String> MADE = new HashMap<>();

  private SelfSigned() {}

  /** Writes a PEM file with a certificate for the name and its key, which also serves as the CA. */
  static Path write(Path file, String name) throws Exception {
    return write(file, name, "EC");
  }

  static Path write(Path file, String name, String algorithm) throws Exception {
    String id = name + " " + algorithm;
    if (!MADE.containsKey(id)) {
      MADE.put(id, make(file, name, algorithm));
    }
    return Files.writeString(file, MADE.get(id));
  }

  private static String make(Path file, String name, String algorithm) throws Exception {
    var keytool =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "keytool").toString(),
            "-J-XX:TieredStopAtLevel=1",
            "-genkeypair",
            "-keyalg",
            algorithm,
            "-dname",
            "CN=" + name,
            "-ext",
            (name.matches("[0-9.]+") ? "SAN=ip:" : "SAN=dns:") + name,
            "-storepass",
            PASSWORD,
            "-keystore",
            file.toString());
    assertEquals(0, keytool.start().waitFor());
    var store = KeyStore.getInstance(file.toFile(), PASSWORD.toCharArray());
    return pem("CERTIFICATE", store.getCertificate("mykey").getEncoded())
        + pem("PRIVATE KEY", store.getKey("mykey", PASSWORD.toCharArray()).getEncoded());
  }

  /** Returns the credentials of a node that requires one of the trusted certificates. */
  static ServerCredentials server(Path own, Path trusted) throws IOException {
    var file = CredentialFile.read("own", own);
    return TlsServerCredentials.newBuilder()
        .keyManager(Pem.select(file, Pem.CERTIFICATE), Pem.select(file, Pem.KEY))
        .trustManager(Pem.select(CredentialFile.read("trusted", trusted), Pem.CERTIFICATE))
        .clientAuth(TlsServerCredentials.ClientAuth.REQUIRE)
        .build();
  }

  private static String pem(String label, byte[] content) {
    return "-----BEGIN %1$s-----\n%2$s\n-----END %1$s-----\n"
        .formatted(label, Base64.getMimeEncoder().encodeToString(content));
  }
}
