package fencepost.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.Filter;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.catalina.core.StandardContext;
import org.apache.catalina.startup.Tomcat;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(120)
class FencingFilterTest {
  private static final String RESOURCE = "café/1+1, 100%";
  private static final Map<String, String> VALID =
      new Sequencer(Long.MAX_VALUE, RESOURCE, Optional.of("prod")).headers();
  private static final Tomcat TOMCAT = new Tomcat();
  private static final HttpClient HTTP =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

  @BeforeAll
  static void start(@TempDir Path directory) throws Exception {
    Filter earlier =
        (request, response, chain) -> {
          ((HttpServletResponse) response).setHeader("Vary", "Origin");
          chain.doFilter(request, response);
        };
    TOMCAT.setSilent(true);
    TOMCAT.setBaseDir(directory.toString());
    TOMCAT.setPort(0);
    TOMCAT.getConnector().setProperty("address", "127.0.0.1");
    var application = (StandardContext) TOMCAT.addContext("", null);
    application.setClearReferencesThreadLocals(false);
    application.setClearReferencesRmiTargets(false);
    application.addServletContainerInitializer(
        (classes, context) -> {
          context.addFilter("earlier", earlier).addMappingForUrlPatterns(null, true, "/*");
          context
              .addFilter("fencing", new FencingFilter(request -> RESOURCE).withIssuer("prod"))
              .addMappingForUrlPatterns(null, true, "/*");
          context.addServlet("handler", new Handler()).addMapping("/*");
        },
        null);
    TOMCAT.start();
  }

  @AfterAll
  static void stop() throws Exception {
    TOMCAT.stop();
    TOMCAT.destroy();
  }

  /** Sends the valid headers, but with these values for one of them. */
  private static HttpResponse<String> send(String method, String header, String... values)
      throws Exception {
    var request =
        HttpRequest.newBuilder(
                URI.create("http://127.0.0.1:" + TOMCAT.getConnector().getLocalPort()))
            .method(method, HttpRequest.BodyPublishers.noBody());
    VALID.keySet().stream()
        .filter(name -> !name.equals(header))
        .forEach(name -> request.header(name, VALID.get(name)));
    Stream.of(values).forEach(value -> request.header(header, value));
    return HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
  }

  private static void assertBad(String header, String... values) throws Exception {
    var response = send("PUT", header, values);
    assertEquals(400, response.statusCode());
    assertTrue(response.body().startsWith("{\"error\":\"" + header), response.body());
  }

  @Test
  void passesTheSequencerToTheHandler() throws Exception {
    assertEquals("caf%C3%A9/1+1%2C%20100%25", VALID.get("X-Resource-Id"));
    assertEquals(RESOURCE, send("PUT", "").body());
    assertEquals("none", send("GET", "X-Fencing-Token").body());
  }

  @Test
  void refusesMissingRepeatedAndMalformedHeaders() throws Exception {
    for (String header : VALID.keySet()) {
      assertBad(header);
      assertBad(header, "");
      assertBad(header, VALID.get(header), VALID.get(header));
    }
    for (String token : List.of("0", "+1", "1.0", "1, 2", "9223372036854775808")) {
      assertBad("X-Fencing-Token", token);
    }
    for (String name : List.of("%", "%4", "%zz", "%FF", "%0A", "%20a", "x".repeat(161))) {
      assertBad("X-Resource-Id", name);
    }
  }

  @Test
  void refusesForeignTokens() throws Exception {
    assertEquals(403, send("PUT", "X-Resource-Id", "other").statusCode());
    assertEquals(403, send("PUT", "X-Fencing-Issuer", "other").statusCode());
  }

  @Test
  void turnsWrappedStaleWriteIntoConflict() throws Exception {
    var response = send("PUT", "X-Fencing-Token", "9007199254740992");
    assertEquals(409, response.statusCode());
    assertEquals(List.of("9223372036854775807"), response.headers().allValues("X-Required-Token"));
    assertEquals(List.of("Origin"), response.headers().allValues("Vary"));
    assertEquals(
        "{\"error\":\"stale fencing"
            + " token\",\"presented\":9007199254740992,\"required\":\"9223372036854775807\"}",
        response.body());
  }

  private static final class Handler extends HttpServlet {
    private static final long serialVersionUID = 1;

    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response)
        throws IOException, ServletException {
      Optional<Sequencer> sequencer = FencingFilter.sequencer(request);
      response.setContentType("text/plain;charset=UTF-8");
      response.getWriter().print(sequencer.map(Sequencer::resource).orElse("none"));
      if (sequencer.isPresent() && sequencer.get().token() < Long.MAX_VALUE) {
        throw new ServletException(
            new StaleTokenException(sequencer.get().token(), Long.MAX_VALUE));
      }
    }
  }
}
