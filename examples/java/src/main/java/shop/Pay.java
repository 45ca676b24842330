// Writes a payment as Avro, reads it back, and decodes it with the schema that it names.
package shop;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

final class Pay {
  private static final Schema SCHEMA = new Schema.Parser().parse("""
      {"type": "record", "name": "Payment", "fields": [
        {"name": "customer", "type": "string"}, {"name": "cents", "type": "long"}]}""");

  static void run() throws IOException, InterruptedException, ExecutionException {
    Map<String, Object> settings = Map.of("bootstrap.servers", Shop.KAFKA);
    var serializer = new ByteArraySerializer();
    var deserializer = new ByteArrayDeserializer();
    try (var producer = new KafkaProducer<>(settings, serializer, serializer);
        var consumer = new KafkaConsumer<>(settings, deserializer, deserializer)) {
      var payment = new GenericRecordBuilder(SCHEMA).set("customer", "ada").set("cents", 450L);
      byte[] value = Avro.encode("shop-payments-value", payment.build());
      var ack = producer.send(new ProducerRecord<>("shop-payments", value)).get();

      // The ack says where the payment is, so the reader needs no group.
      var partition = new TopicPartition(ack.topic(), ack.partition());
      consumer.assign(List.of(partition));
      consumer.seek(partition, ack.offset());
      var records = consumer.poll(Duration.ofSeconds(30));
      if (records.isEmpty()) {
        throw new IOException("the payment did not arrive within 30 seconds");
      }
      GenericRecord decoded = Avro.decode(records.iterator().next().value());
      System.out.printf(
          "decoded a payment of %s cents by %s%n", decoded.get("cents"), decoded.get("customer"));
    }
  }
}
