package fencepost.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import fencepost.client.ClientOptions;
import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.core.io.ClassPathResource;
import org.springframework.test.util.ReflectionTestUtils;

class PropertiesTest {
  private static final Map<String, Object> VARIABLES =
      Map.of(
          "FENCEPOST_ENDPOINTS", "https://a.invalid:1, b.invalid:2",
          "FENCEPOST_TIMEOUT", "1m 30s",
          "FENCEPOST_CLUSTER_ID", "0123456789ABCDEF0123456789abcdef",
          "FENCEPOST_HOLDER", " billing ",
          "FENCEPOST_SINGLE_CALLS", "1",
          "FENCEPOST_FOLLOW_MEMBERS", "0",
          "FENCEPOST_CA", "tls/ca.pem",
          "FENCEPOST_CERT", "/tls/app.pem",
          "FENCEPOST_KEY", "../app.key",
          "FENCEPOST_ACCESS_TOKEN_FILE", "token");

  private static ClientOptions bind(Map<String, Object> variables) {
    var source = new SystemEnvironmentPropertySource("systemEnvironment", variables);
    return new Binder(ConfigurationPropertySources.from(source))
        .bindOrCreate("fencepost", FencepostProperties.class)
        .toOptions();
  }

  private static void assertSameAsFromEnv(Map<String, Object> variables) {
    ClientOptions expected =
        ReflectionTestUtils.invokeMethod(ClientOptions.class, "fromEnv", variables);
    assertThat(bind(variables)).usingRecursiveComparison().isEqualTo(expected);
  }

  @Test
  void variablesMeanTheSameAsWithoutSpring() {
    assertSameAsFromEnv(VARIABLES);
    assertSameAsFromEnv(Map.of("FENCEPOST_TIMEOUT", "1500ms"));
  }

  @Test
  void missingAndBlankVariablesLeaveTheDefaults() {
    assertSameAsFromEnv(Map.of());
    assertSameAsFromEnv(Map.of("FENCEPOST_CLUSTER_ID", ""));
    var blank = new HashMap<>(VARIABLES);
    blank.replaceAll((name, value) -> " ");
    assertSameAsFromEnv(blank);
  }

  @Test
  void aTimeoutNeedsAUnit() {
    for (String text : List.of("30", "soon")) {
      assertThatThrownBy(() -> bind(Map.of("FENCEPOST_TIMEOUT", text)))
          .hasMessageContainingAll("fencepost.timeout", text);
    }
  }

  @Test
  void theMetadataDescribesTheProperties() throws IOException {
    var metadata = new ClassPathResource("META-INF/spring-configuration-metadata.json");
    assertThat(metadata.getContentAsString(UTF_8))
        .contains("fencepost.endpoints", "Nodes, each as", "fencepost.guard.issuer", "Only issuer");
  }
}
