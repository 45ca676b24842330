// Makes exactly one invoice for each order, by committing it together with the group's offset.
package shop;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

record Invoice(String customer, long cents) {
  static void run(long limit) throws IOException {
    Map<String, Object> producerSettings = Map.of(
        "bootstrap.servers", Shop.KAFKA,
        // Each running copy of this program needs an id of its own.
        "transactional.id", "shop-invoicing-1",
        "key.serializer", StringSerializer.class,
        "value.serializer", StringSerializer.class);
    Map<String, Object> consumerSettings = Map.of(
        "bootstrap.servers", Shop.KAFKA,
        "group.id", "shop-invoicing",
        "auto.offset.reset", "earliest",
        "enable.auto.commit", false,
        "isolation.level", "read_committed",
        "max.poll.records", 1,
        "key.deserializer", StringDeserializer.class,
        "value.deserializer", StringDeserializer.class);
    try (var producer = new KafkaProducer<String, String>(producerSettings);
        var consumer = new KafkaConsumer<String, String>(consumerSettings)) {
      // Any failure below ends the program. At the next start, this call aborts a transaction
      // that is still open, and the consumer goes on after the last committed order.
      producer.initTransactions();
      consumer.subscribe(List.of("shop-orders"));
      long invoiced = 0;
      while (invoiced < limit && Shop.isRunning()) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          Order order = Shop.JSON.readValue(record.value(), Order.class);
          String value = Shop.JSON.writeValueAsString(new Invoice(order.customer(), order.cents()));
          var partition = new TopicPartition(record.topic(), record.partition());
          var next = new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), "");

          producer.beginTransaction();
          producer.send(new ProducerRecord<>("shop-invoices", record.key(), value));
          producer.sendOffsetsToTransaction(Map.of(partition, next), consumer.groupMetadata());
          // The commit throws if the server has refused the invoice.
          producer.commitTransaction();
          System.out.println("invoiced " + order.customer());
          invoiced++;
        }
      }
    }
  }
}
