import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.zip.GZIPInputStream;

/**
 * Stands for the server of any tracer, and appends the bodies of requests to the file {@code
 * spans}.
 */
public final class Collector {
  private Collector() {}

  /** Prints its port. */
  public static void main(String[] arguments) throws IOException {
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext(
        "/",
        exchange -> {
          try (exchange) {
            InputStream body = exchange.getRequestBody();
            boolean zipped =
                "gzip".equals(exchange.getRequestHeaders().getFirst("Content-Encoding"));
            Files.write(
                Path.of("spans"),
                (zipped ? new GZIPInputStream(body) : body).readAllBytes(),
                StandardOpenOption.CREATE,
                StandardOpenOption.APPEND);
            // Datadog asks for a list of features, and does without one.
            exchange.sendResponseHeaders(exchange.getRequestMethod().equals("GET") ? 404 : 200, -1);
          }
        });
    server.start();
    System.out.println(server.getAddress().getPort());
  }
}
