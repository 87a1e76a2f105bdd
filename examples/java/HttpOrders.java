import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.UUID;

/** Produces an order and consumes the topic over HTTP, with explicit acknowledgements. */
public final class HttpOrders {
  private static final String URL =
      System.getenv().getOrDefault("SKEIN_URL", "http://127.0.0.1:9250");
  private static final String JOIN = "&group=java-http&topic=orders";
  private static final HttpClient CLIENT = HttpClient.newHttpClient();

  private static volatile boolean running = true;

  public static void main(String[] args) throws Exception {
    // The idempotency key prevents a retry from storing the order twice.
    check(send(post("topic/orders/messages?partitionKey=customer-7", "{\"source\":\"java-http\"}")
        .header("Idempotency-Key", UUID.randomUUID().toString())));

    var main = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      running = false; // on Ctrl-C, commit and leave the group
      try {
        main.join(10_000);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
    }));
    consume();
  }

  private static void consume() throws IOException, InterruptedException {
    var json = new ObjectMapper();
    var me = "?consumerId=" + UUID.randomUUID();
    var ack = "none";
    while (running) {
      var response = send(post("consumer/poll" + me + "&wait=2s&ack=" + ack, ""));
      switch (response.statusCode()) {
        case 409 -> check(send(post("consumer/register" + me + JOIN, ""))); // new or expired
        case 204 ->
            Thread.sleep(1000 * response.headers().firstValueAsLong("Retry-After").orElse(0));
        default -> {
          check(response);
          for (var batch : json.readTree(response.body())) {
            for (var record : batch.get("records")) {
              System.out.println(record.path("key").asText() + " " + record.get("value"));
            }
          }
          // The next request commits these records.
          ack = response.headers().firstValue("Skein-Poll-Id").orElseThrow();
        }
      }
    }
    check(send(post("consumer/goodbye" + me + "&ack=" + ack, "")));
  }

  private static HttpRequest.Builder post(String path, String body) {
    return HttpRequest.newBuilder(URI.create(URL + "/v1/" + path))
        .timeout(Duration.ofSeconds(40))
        .POST(HttpRequest.BodyPublishers.ofString(body));
  }

  /** Sends a request, retrying transient failures. */
  private static HttpResponse<String> send(HttpRequest.Builder request)
      throws InterruptedException {
    while (true) {
      try {
        var response = CLIENT.send(request.build(), HttpResponse.BodyHandlers.ofString());
        int status = response.statusCode();
        if (status < 500 && status != 421 && status != 429) {
          return response;
        }
        System.err.println("retrying: " + response);
      } catch (IOException e) {
        System.err.println("retrying: " + e);
      }
      Thread.sleep(1000);
    }
  }

  private static void check(HttpResponse<String> response) throws IOException {
    if (response.statusCode() >= 300) {
      throw new IOException(response + ": " + response.body());
    }
  }
}
