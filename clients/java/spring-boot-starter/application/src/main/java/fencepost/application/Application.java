package fencepost.application;

import fencepost.client.FencepostClient;
import fencepost.client.Lease;
import fencepost.client.NotAcquiredException;
import fencepost.guard.Sequencer;
import fencepost.guard.SpringGuard;
import fencepost.shedlock.FencepostLockProvider;
import io.micrometer.prometheusmetrics.PrometheusMeterRegistry;
import java.nio.file.Files;
import java.nio.file.Path;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Has a job and a request that hold locks until the script {@code check} creates a file. */
@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "10m")
@RestController
public class Application {
  private final FencepostClient client;
  private final SpringGuard guard;

  Application(FencepostClient client, SpringGuard guard) {
    this.client = client;
    this.guard = guard;
  }

  /** Runs the application, and prints its metrics after the shutdown. */
  public static void main(String[] arguments) {
    var registry =
        SpringApplication.run(Application.class, arguments).getBean(PrometheusMeterRegistry.class);
    SpringApplication.getShutdownHandlers().add(() -> System.out.println(registry.scrape()));
    System.out.println("application is ready");
  }

  @Scheduled(fixedRateString = "1h")
  @SchedulerLock(name = "job")
  void job() throws InterruptedException {
    work("job", FencepostLockProvider.current());
  }

  /**
   * Returns a body of known length, which is sent before the servlet returns. A graceful shutdown
   * waits only for the servlet, so it can close the connection before an empty response is sent.
   */
  @PostMapping("/request")
  String request() throws NotAcquiredException, InterruptedException {
    try (Lease lease = client.hold("request")) {
      work("request", lease.sequencer());
    }
    return "the request is answered\n";
  }

  private void work(String name, Sequencer token) throws InterruptedException {
    System.out.println(name + " has started");
    while (!Files.exists(Path.of("finish-" + name))) {
      Thread.sleep(50);
    }
    guard.fenced(token, () -> System.out.println(name + " has raised its mark"));
  }
}
