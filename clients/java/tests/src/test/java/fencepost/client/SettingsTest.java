package fencepost.client;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import fencepost.shedlock.FencepostLockProvider;
import io.grpc.Metadata;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.net.ssl.X509TrustManager;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

class SettingsTest {
  private static void assertInvalid(String field, Executable call) {
    assertEquals(field, assertThrows(InvalidArgumentException.class, call).field());
  }

  @Test
  void readsVariablesAsPeopleWriteThem() {
    var options =
        ClientOptions.fromEnv(
            Map.of(
                "FENCEPOST_ENDPOINTS",
                " localhost:1, http://[::1]:2/,\n",
                "FENCEPOST_TIMEOUT",
                "1m 1.5s",
                "FENCEPOST_CA",
                ""));
    assertEquals(List.of("localhost:1", "[::1]:2"), options.endpoints);
    assertEquals(61_500, options.timeoutMs);
    assertNull(options.ca);
    FencepostClient.create(options).close();
  }

  @Test
  void singleCallsAreTrueOrFalse() {
    String name = "FENCEPOST_SINGLE_CALLS";
    Map.of(" True ", true, "1", true, "FALSE", false, "0", false, " ", false)
        .forEach((text, value) ->
            assertEquals(value, ClientOptions.fromEnv(Map.of(name, text)).singleCalls));
    var error =
        assertThrows(
            InvalidArgumentException.class, () -> ClientOptions.fromEnv(Map.of(name, "yes")));
    assertTrue(error.getMessage().contains(name), error.getMessage());
    assertFalse(error.getMessage().contains("yes"), "the value may be a misplaced secret");
  }

  @Test
  void followingTheMembersCanBeTurnedOff() {
    String name = "FENCEPOST_FOLLOW_MEMBERS";
    Map.of("1", true, "FALSE", false, "0", false, " ", true)
        .forEach((text, value) ->
            assertEquals(value, ClientOptions.fromEnv(Map.of(name, text)).followMembers));
    assertInvalid("followMembers", () -> ClientOptions.fromEnv(Map.of(name, "no")));
  }

  @Test
  void badSettingsNameTheirField() {
    for (String bad : List.of(",", "host", "host:0", "host:65536", "ftp://host:1")) {
      assertInvalid("endpoints", () -> ClientOptions.defaults().endpoints(bad));
    }
    for (String bad : List.of("10", "-1s", "1x", "0s", "25h")) {
      assertInvalid("timeout", () -> ClientOptions.fromEnv(Map.of("FENCEPOST_TIMEOUT", bad)));
    }
    assertInvalid("certificate", () -> ClientOptions.fromEnv(Map.of("FENCEPOST_KEY", "key")));
    assertInvalid("clusterId", () -> ClientOptions.defaults().clusterId("x"));
    assertInvalid("holder", () -> ClientOptions.defaults().holder(" x"));
    assertInvalid("ttl", () -> HoldOptions.defaults().withTtl(Duration.ofMillis(99)));
    assertInvalid("ttl", () -> HoldOptions.defaults().withTtl(Duration.ofSeconds(Long.MAX_VALUE)));
    assertInvalid("wait", () -> HoldOptions.defaults().withWait(Duration.ofNanos(-1)));
  }

  @Test
  void emptyVariablesCountAsUnset() {
    var options =
        ClientOptions.fromEnv(
            Stream.of(
                    "ENDPOINTS TIMEOUT CLUSTER_ID HOLDER CA SINGLE_CALLS CERT KEY ACCESS_TOKEN_FILE"
                        .split(" "))
                .collect(Collectors.toMap(name -> "FENCEPOST_" + name, name -> "")));
    assertEquals(ClientOptions.defaults().endpoints, options.endpoints);
    FencepostClient.create(options).close();
  }

  @Test
  void httpsNeedsACaAndPemFilesAreReadAsPeopleWriteThem(@TempDir Path directory) throws Exception {
    var options = ClientOptions.defaults().endpoints("https://host:1/, ");
    assertEquals(List.of("host:1"), options.endpoints);
    assertInvalid("endpoints", () -> FencepostClient.create(options));

    Path pem = SelfSigned.write(directory.resolve("pem"), "other.test");
    Files.writeString(pem, Files.readString(pem).replace("-----BEGIN", "\uFEFF-----BEGIN"));
    FencepostClient.create(options.ca(pem).certificate(pem, pem)).close();

    for (String start :
        List.of("ENCRYPTED PRIVATE KEY-----\n", "EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n")) {
      options.certificate(pem, Files.writeString(directory.resolve("key"), "-----BEGIN " + start));
      var error = assertThrows(InvalidArgumentException.class, () -> new Credentials(options));
      assertTrue(error.getMessage().startsWith("key is encrypted"), error.getMessage());
    }
  }

  @Test
  void trustsEachCaOfAJoinedFile(@TempDir Path directory) throws Exception {
    String first = certificate(SelfSigned.write(directory.resolve("first"), "other.test"));
    String second = certificate(SelfSigned.write(directory.resolve("second"), "localhost"));
    for (String end : List.of("", "\n", "\r", "\r\n")) {
      for (String start :
          List.of("", "\t", "# Zürich\n", "\uFEFF", "\uFEFF\t", "\uFEFF# Zürich\n")) {
        Path joined =
            Files.writeString(directory.resolve("ca"), start + first + end + start + second + end);
        var manager = (X509TrustManager) Pem.trustManagers(CredentialFile.read("ca", joined))[0];
        assertEquals(2, manager.getAcceptedIssuers().length, start + end);
      }
    }
  }

  private static String certificate(Path pem) throws Exception {
    byte[] block = Pem.select(CredentialFile.read("ca", pem), Pem.CERTIFICATE).readAllBytes();
    return new String(block, UTF_8).strip();
  }

  @Test
  void ignoresComments(@TempDir Path directory) throws Exception {
    String ca = certificate(SelfSigned.write(directory.resolve("ca"), "other.test"));
    for (String comment : List.of("# Zürich\n", "# -----BEGIN CERTIFICATE-----\n")) {
      Path file = Files.writeString(directory.resolve("ca"), comment + ca, ISO_8859_1);
      var manager = (X509TrustManager) Pem.trustManagers(CredentialFile.read("ca", file))[0];
      assertEquals(1, manager.getAcceptedIssuers().length, comment);
    }
  }

  @Test
  void trustsAnIndentedCaButNoDisabledOne(@TempDir Path directory) throws Exception {
    String first = certificate(SelfSigned.write(directory.resolve("first"), "other.test"));
    String second = certificate(SelfSigned.write(directory.resolve("second"), "localhost"));
    Map<String, Integer> counts =
        Map.ofEntries(
            Map.entry(second.indent(2), 2),
            Map.entry("# ------" + second, 2),
            Map.entry("subject=a" + second, 2),
            Map.entry(second.replaceAll("(?m)^", "#"), 1),
            Map.entry("\uFEFF" + second.replaceAll("(?m)^", "# "), 1),
            Map.entry(("\uFEFF" + second).replaceAll("(?m)^", "# "), 1),
            Map.entry((second + second).replaceAll("(?m)^", "# "), 1));
    for (String part : counts.keySet()) {
      Path file = Files.writeString(directory.resolve("ca"), first + "\n" + part);
      var manager = (X509TrustManager) Pem.trustManagers(CredentialFile.read("ca", file))[0];
      assertEquals(counts.get(part), manager.getAcceptedIssuers().length, part);
    }
  }

  @Test
  void refusesAnUnreadableCaOfAJoinedFile(@TempDir Path directory) throws Exception {
    String ca = certificate(SelfSigned.write(directory.resolve("ca"), "other.test")) + "\n";
    String start = ca.substring(0, 99);
    String encoding = "ca must be text in UTF-8, not UTF-16 or DER";
    String unread = "ca has a certificate that cannot be read";
    // Each character of a part is one byte of the file.
    Map<String, String> causes =
        Map.ofEntries(
            Map.entry(new String(ca.getBytes(UTF_16), ISO_8859_1), encoding),
            Map.entry(new String(ca.getBytes(UTF_16LE), ISO_8859_1), encoding),
            Map.entry("0\202\1\0", encoding),
            Map.entry(start, "ca has an unfinished block"),
            Map.entry(start + "\n", "ca has an unfinished block"),
            Map.entry(ca.substring(99), unread),
            Map.entry("# staging" + ca, unread),
            Map.entry(ca.replace("CERTIFICATE", "PKCS7"), unread),
            Map.entry(ca.replace("CERTIFICATE", "TRUSTED CERTIFICATE"), unread),
            Map.entry(start + "*" + ca.substring(100), "ca is damaged"),
            Map.entry(start + "ü" + ca.substring(99), "ca is damaged"),
            Map.entry(start + ca.substring(107), "ca is damaged"));
    for (String part : causes.keySet()) {
      for (String joined : List.of(part + ca, ca + part + ca, ca + part)) {
        Path file = Files.writeString(directory.resolve("ca"), joined, ISO_8859_1);
        var options = ClientOptions.defaults().ca(file);
        var error =
            assertThrows(InvalidArgumentException.class, () -> new Credentials(options), joined);
        assertTrue(error.getMessage().startsWith(causes.get(part)), error.getMessage());
      }
    }
  }

  @Test
  void namesAreLimitedInCodePoints() throws Exception {
    try (var cluster = new FakeCluster()) {
      var client = cluster.client(options -> options.holder("🔒".repeat(80)));
      for (String bad :
          Arrays.asList(null, "", " a", "a\u00a0", "a\nb", "\ud800", "x".repeat(161))) {
        assertInvalid("resource", () -> client.hold(bad));
      }
      assertEquals(List.of(), cluster.calls);
      assertEquals(55, client.hold("🔒".repeat(160)).holder().codePoints().count());
    }
  }

  @Test
  void accessTokenNeedsTlsAndStaysSecret(@TempDir Path directory) throws Exception {
    Path token = Files.writeString(directory.resolve("token"), "\uFEFFsecret\r\n");
    var options = ClientOptions.defaults().accessTokenFile(token);
    assertInvalid("ca", () -> new Credentials(options));
    assertInvalid("ca", () -> new Credentials(options.ca(token)));
    String damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
    options.ca(Files.writeString(directory.resolve("ca"), damaged));
    assertInvalid("ca", () -> FencepostClient.create(options));
    options.ca(SelfSigned.write(directory.resolve("valid"), "other.test"));
    assertEquals(
        "Bearer secret",
        new Credentials(options)
            .headers()
            .get(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER)));
    Files.writeString(token, "secret\nsecret");
    for (Path bad : List.of(token, directory.resolve("secret"))) {
      assertFalse(
          assertThrows(
                  InvalidArgumentException.class,
                  () -> new Credentials(options.accessTokenFile(bad)))
              .getMessage()
              .contains("secret"));
    }
  }

  @Test
  void nullArgumentsNameTheirField() throws Exception {
    assertInvalid("endpoints", () -> ClientOptions.defaults().endpoints((String[]) null));
    assertInvalid("ca", () -> ClientOptions.defaults().ca(null));
    assertInvalid("accessTokenFile", () -> ClientOptions.defaults().accessTokenFile(null));
    assertInvalid("options", () -> FencepostClient.create(null));
    assertInvalid("client", () -> new FencepostLockProvider(null));
    try (var cluster = new FakeCluster()) {
      var client = cluster.client();
      assertInvalid("options", () -> client.hold("r", (HoldOptions) null));
      assertInvalid("options", () -> client.elect("r", null));
      assertInvalid("callback", () -> client.hold("r").onLost(null));
      assertInvalid("configuration", () -> new FencepostLockProvider(client).lock(null));
    }
  }
}
