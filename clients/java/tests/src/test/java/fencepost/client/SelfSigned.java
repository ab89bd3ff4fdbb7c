package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.util.Base64;

/** Makes certificates with the JDK's keytool. */
final class SelfSigned {
  private static final String PASSWORD = "password";

  private SelfSigned() {}

  /** Writes a PEM file with a certificate for the name and its key, which also serves as the CA. */
  static Path write(Path file, String name) throws Exception {
    var keytool =
        new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "keytool").toString(),
            "-genkeypair",
            "-keyalg",
            "EC",
            "-dname",
            "CN=" + name,
            "-ext",
            "SAN=dns:" + name,
            "-storepass",
            PASSWORD,
            "-keystore",
            file.toString());
    assertEquals(0, keytool.start().waitFor());
    var store = KeyStore.getInstance(file.toFile(), PASSWORD.toCharArray());
    return Files.writeString(
        file,
        pem("CERTIFICATE", store.getCertificate("mykey").getEncoded())
            + pem("PRIVATE KEY", store.getKey("mykey", PASSWORD.toCharArray()).getEncoded()));
  }

  private static String pem(String label, byte[] content) {
    return "-----BEGIN %1$s-----\n%2$s\n-----END %1$s-----\n"
        .formatted(label, Base64.getMimeEncoder().encodeToString(content));
  }
}
