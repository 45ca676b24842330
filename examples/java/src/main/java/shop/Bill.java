// Works a queue as a share consumer. A job that fails three times becomes a dead letter.
package shop;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

final class Bill {
  static final int TRIES = 3;

  static void run(long limit) {
    Map<String, Object> settings = Map.of(
        "bootstrap.servers", Shop.KAFKA,
        "group.id", "shop-billing",
        "share.acknowledgement.mode", "explicit",
        // A job's lock begins with its fetch, so the worker takes one job at a time.
        "share.acquire.mode", "record_limit",
        "max.poll.records", 1,
        "key.deserializer", StringDeserializer.class,
        "value.deserializer", StringDeserializer.class);
    try (var consumer = new KafkaShareConsumer<String, String>(settings)) {
      consumer.subscribe(List.of("shop-orders"));
      long ended = 0;
      while (ended < limit && Shop.isRunning()) {
        for (var job : consumer.poll(Duration.ofSeconds(1))) {
          try {
            charge(Shop.JSON.readValue(job.value(), Order.class));
            consumer.acknowledge(job, AcknowledgeType.ACCEPT);
            ended++;
          } catch (IOException | RuntimeException error) {
            int attempt = job.deliveryCount().orElseThrow();
            System.out.printf(
                "attempt %d for %s failed: %s%n", attempt, job.key(), error.getMessage());
            // The server retries the job, unless this was its last attempt.
            consumer.acknowledge(job, AcknowledgeType.RELEASE);
            if (attempt >= TRIES) {
              ended++;
            }
          }
        }
        // This call returns the errors of acks instead of throwing them.
        for (var result : consumer.commitSync().values()) {
          result.ifPresent(
              error -> System.err.println("an ack failed, so its job may run again: " + error));
        }
      }
    }
  }

  private static void charge(Order order) {
    if (order.cents() <= 0) {
      throw new IllegalArgumentException("the amount must be positive");
    }
    System.out.println("billed " + order.customer() + " " + order.cents() + " cents");
  }
}
