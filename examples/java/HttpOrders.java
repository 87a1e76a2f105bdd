// Produces an order and consumes the topic over HTTP, with explicit acknowledgements.

import module java.net.http;
import tools.jackson.databind.json.JsonMapper;

final String baseUrl = System.getenv().getOrDefault("SKEIN_URL", "http://127.0.0.1:9250");
final String subscription = "&group=java-http&topic=orders";
final HttpClient client = HttpClient.newHttpClient();

volatile boolean running = true;

void main() throws Exception {
  // The idempotency key prevents a retry from storing the order twice.
  check(send(post("topic/orders/messages?partitionKey=customer-7", "{\"source\":\"java-http\"}")
      .header("Idempotency-Key", UUID.randomUUID().toString())));

  var main = Thread.currentThread();
  Runtime.getRuntime().addShutdownHook(new Thread(() -> {
    running = false; // on Ctrl-C, commit and leave the group
    try {
      main.join(10_000);
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
    }
  }));
  consume();
}

void consume() throws IOException, InterruptedException {
  var json = new JsonMapper();
  var me = "?consumerId=" + UUID.randomUUID();
  var ack = "none";
  try {
    while (running) {
      var response = send(post("consumer/poll" + me + "&wait=2s&ack=" + ack, ""));
      switch (response.statusCode()) {
        case 409 -> check(send(post("consumer/register" + me + subscription, ""))); // new or expired
        case 204 ->
            Thread.sleep(1000 * response.headers().firstValueAsLong("Retry-After").orElse(0));
        default -> {
          check(response);
          for (var batch : json.readTree(response.body())) {
            for (var record : batch.get("records")) {
              IO.println(record.path("key").asString() + " " + record.get("value"));
            }
          }
          // The next request commits these records.
          ack = response.headers().firstValue("Skein-Poll-Id").orElseThrow();
        }
      }
    }
  } finally {
    // After an exception, ack does not name the unfinished response, so the next run gets it again.
    send(post("consumer/goodbye" + me + "&ack=" + ack, ""));
  }
}

HttpRequest.Builder post(String path, String body) {
  return HttpRequest.newBuilder(URI.create(baseUrl + "/v1/" + path))
      .timeout(Duration.ofSeconds(40))
      .POST(HttpRequest.BodyPublishers.ofString(body));
}

/** Sends a request, retrying transient failures. */
HttpResponse<String> send(HttpRequest.Builder request) throws InterruptedException {
  while (true) {
    try {
      var response = client.send(request.build(), HttpResponse.BodyHandlers.ofString());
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

void check(HttpResponse<String> response) throws IOException {
  if (response.statusCode() >= 300) {
    throw new IOException(response + ": " + response.body());
  }
}
