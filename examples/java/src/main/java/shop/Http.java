// Calls the server's HTTP API, which includes the schema registry.
package shop;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;

final class Http {
  private static final HttpClient CLIENT = HttpClient.newHttpClient();

  static JsonNode get(String path) throws IOException, InterruptedException {
    return checked(send(path, HttpRequest.newBuilder()));
  }

  static JsonNode post(String path, Object body) throws IOException, InterruptedException {
    return checked(send(path, postOf(body)));
  }

  static void create(String path, Object body) throws IOException, InterruptedException {
    var response = send(path, postOf(body));
    // 409 means that an earlier run has created it.
    if (response.statusCode() != 409) {
      checked(response);
    }
  }

  private static HttpRequest.Builder postOf(Object body) throws IOException {
    return HttpRequest.newBuilder()
        .header("Content-Type", "application/json")
        .POST(HttpRequest.BodyPublishers.ofString(Shop.JSON.writeValueAsString(body)));
  }

  private static HttpResponse<String> send(String path, HttpRequest.Builder request)
      throws IOException, InterruptedException {
    request.uri(URI.create(Shop.HTTP + path)).timeout(Duration.ofSeconds(30));
    try {
      return CLIENT.send(request.build(), HttpResponse.BodyHandlers.ofString());
    } catch (IOException error) {
      throw new IOException("no answer from " + Shop.HTTP, error);
    }
  }

  private static JsonNode checked(HttpResponse<String> response) throws IOException {
    if (response.statusCode() >= 300) {
      throw new IOException(response + ": " + response.body());
    }
    return Shop.JSON.readTree(response.body());
  }
}
