package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;

import fencepost.guard.FencingFilter;
import fencepost.guard.JpaGuard;
import fencepost.guard.Sequencer;
import fencepost.guard.SpringGuard;
import jakarta.persistence.EntityManager;
import jakarta.servlet.http.HttpServletRequest;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PutMapping;
import org.springframework.web.bind.annotation.RestController;

/** The filter and the guard under Spring MVC, with Open Session in View. */
@Timeout(120)
class WebTest {
  private static Database database;
  private static ConfigurableApplicationContext context;

  @RestController
  static class Controller {
    @Autowired private Boot.Service service;
    @Autowired private Accounts accounts;
    @Autowired private EntityManager shared;
    @Autowired private PlatformTransactionManager manager;

    @PutMapping("/{form}")
    void deposit(@PathVariable String form, HttpServletRequest request) throws Throwable {
      Sequencer sequencer = FencingFilter.sequencer(request).orElseThrow();
      var guard = new SpringGuard(manager);
      Account account = accounts.findById(1L).orElseThrow();
      database.execute("UPDATE accounts SET balance = balance + 10");
      switch (form) {
        case "block" -> guard.fenced(sequencer, () -> account.balance += 1);
        case "jpa" -> new JpaGuard().fenced(shared, sequencer, () -> account.balance += 1);
        case "changed" -> {
          account.balance += 1;
          guard.fenced(sequencer, () -> {});
        }
        default ->
            service.required(() -> {
              guard.raiseMark(sequencer);
              account.balance += 1;
            });
      }
    }
  }

  static class Filter {
    @Bean
    FencingFilter fencingFilter() {
      return new FencingFilter(request -> "accounts/1");
    }
  }

  @BeforeAll
  static void start() throws Exception {
    database = Database.create("mariadb");
    context =
        Boot.start(
            database,
            List.of(JpaBeans.class, Controller.class, Filter.class),
            "spring.main.web-application-type=servlet",
            "spring.jpa.open-in-view=true",
            "server.address=127.0.0.1",
            "server.port=0");
    database.deposit(token(5));
  }

  @AfterAll
  static void stop() {
    context.close();
  }

  /** The other holder's 10 always arrive, and the request's 1 only with status 200. */
  private static void assertStatus(int status, String form, Sequencer sequencer) throws Exception {
    long before = database.balance();
    String port = context.getEnvironment().getProperty("local.server.port");
    var request = HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + port + "/" + form));
    sequencer.headers().forEach(request::header);
    request.PUT(HttpRequest.BodyPublishers.noBody());
    var response =
        HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.ofString());
    assertEquals(status, response.statusCode(), response.body());
    assertEquals(before + (status == 200 ? 11 : 10), database.balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"block", "transactional"})
  void refusalsReachTheFilter(String form) throws Exception {
    assertStatus(200, form, token(5));
    assertStatus(409, form, token(4));
    assertStatus(403, form, new Sequencer(6, "accounts/1", Optional.of("test")));
    assertStatus(400, form, new Sequencer(6, "accounts/1", Optional.empty()));
  }

  @ParameterizedTest
  @ValueSource(strings = {"changed", "jpa"})
  void misuseWritesNothing(String form) throws Exception {
    assertStatus(500, form, token(5));
  }
}
