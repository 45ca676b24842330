// Publishes three orders. The second has an amount that cannot be billed.
package shop;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

final class Publish {
  static final List<Order> ORDERS = List.of(
      new Order("ada", "tea", 450),
      new Order("bob", "cake", -1),
      new Order("eve", "coffee", 300));

  static void run() throws IOException, InterruptedException, ExecutionException {
    Map<String, Object> settings = Map.of(
        "bootstrap.servers", Shop.KAFKA,
        "key.serializer", StringSerializer.class,
        "value.serializer", StringSerializer.class);
    // The producer is idempotent by default, so its retries store no order twice.
    try (var producer = new KafkaProducer<String, String>(settings)) {
      List<Future<RecordMetadata>> acks = new ArrayList<>();
      for (Order order : ORDERS) {
        String value = Shop.JSON.writeValueAsString(order);
        acks.add(producer.send(new ProducerRecord<>("shop-orders", order.customer(), value)));
      }
      // Neither flush nor close reports an order that the server has refused, but get does.
      for (var ack : acks) {
        ack.get();
      }
    }
    System.out.println("published " + ORDERS.size() + " orders");
  }
}
