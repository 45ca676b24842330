// A small shop. It runs all its steps for three orders, or the one step that its argument names.
package shop;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.List;
import java.util.Map;

public final class Shop {
  static final String KAFKA = System.getenv().getOrDefault("SHOP_KAFKA", "127.0.0.1:9092");
  static final String HTTP = System.getenv().getOrDefault("SHOP_HTTP", "http://127.0.0.1:9293");
  static final ObjectMapper JSON = new ObjectMapper();

  private static final List<String> STEPS = List.of("publish", "ship", "bill", "pay", "invoice");
  private static volatile boolean running = true;

  public static void main(String[] arguments) throws Exception {
    List<String> chosen = arguments.length == 0 ? STEPS : List.of(arguments);
    if (!STEPS.containsAll(chosen)) {
      System.err.println("the steps are: " + String.join(", ", STEPS));
      System.exit(1);
    }
    // A reader that runs alone goes on until Ctrl-C, as in a real service.
    long limit = arguments.length == 0 ? Publish.ORDERS.size() : Long.MAX_VALUE;

    // With this setting, Liftbridge's tools put a key into the same partition as our client does.
    var keyHash = Map.of("key-hash", "murmur2");
    for (String stream : List.of("shop-orders", "shop-payments", "shop-invoices")) {
      Http.create("/v1/streams", Map.of("name", stream, "partitions", 2, "settings", keyHash));
    }
    Http.create("/v1/queues", Map.of(
        "name", "shop-billing",
        "streams", List.of("shop-orders"),
        "settings", Map.of("tries", Bill.TRIES, "retry", "1s")));

    Thread main = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(main)));
    for (String step : chosen) {
      if (!running) {
        break;
      }
      switch (step) {
        case "publish" -> Publish.run();
        case "ship" -> Ship.run(limit);
        case "bill" -> Bill.run(limit);
        case "pay" -> Pay.run();
        case "invoice" -> Invoice.run(limit);
        default -> throw new IllegalArgumentException(step);
      }
    }
  }

  /** Returns false after Ctrl-C. */
  static boolean isRunning() {
    return running;
  }

  /** Gives a reader the time to finish its order and leave its group. */
  private static void stop(Thread main) {
    running = false;
    try {
      main.join(10_000);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
