package fencepost.minimal;

import fencepost.client.FencepostClient;
import fencepost.client.Lease;
import org.springframework.boot.CommandLineRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** Runs without a database, a web server and Micrometer. */
@SpringBootApplication
public class MinimalApplication {
  /** Prints a token. */
  public static void main(String[] arguments) {
    SpringApplication.run(MinimalApplication.class, arguments).close();
  }

  @Bean
  CommandLineRunner holdOnce(FencepostClient client) {
    return arguments -> {
      try (Lease lease = client.hold("minimal")) {
        System.out.println("holds the token " + lease.token());
      }
    };
  }
}
