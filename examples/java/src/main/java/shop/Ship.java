// Reads the orders in a consumer group.
package shop;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;

final class Ship {
  static void run(long limit) throws IOException {
    Map<String, Object> settings = Map.of(
        "bootstrap.servers", Shop.KAFKA,
        "group.id", "shop-shipping",
        "auto.offset.reset", "earliest",
        "enable.auto.commit", false,
        "max.poll.records", 1, // This keeps the limit exact. Larger polls are faster.
        "key.deserializer", StringDeserializer.class,
        "value.deserializer", StringDeserializer.class);
    try (var consumer = new KafkaConsumer<String, String>(settings)) {
      consumer.subscribe(List.of("shop-orders"));
      long shipped = 0;
      while (shipped < limit && Shop.isRunning()) {
        var records = consumer.poll(Duration.ofSeconds(1));
        for (var record : records) {
          Order order = Shop.JSON.readValue(record.value(), Order.class);
          System.out.println("shipped " + order.item() + " to " + order.customer());
          shipped++;
        }
        try {
          // The commit follows the work, so a crash skips no order.
          consumer.commitSync(records.nextOffsets());
        } catch (CommitFailedException | RebalanceInProgressException error) {
          System.err.println("the group has changed, so an order may come again: " + error);
        }
      }
    }
  }
}
