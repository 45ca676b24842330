import java.time.Duration;
import java.util.*;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * Runs an idempotent producer and a group's consumer for each topic, with the default time-outs. Prints a line
 * `acked TOPIC VALUE` or `got TOPIC VALUE` for each message. Arguments: ADDRESSES TOPIC...
 */
public class Steady {
    static final long PAUSE_MILLIS = 400;

    public static void main(String[] arguments) {
        for (String topic : List.of(arguments).subList(1, arguments.length)) {
            new Thread(() -> produce(arguments[0], topic)).start();
            new Thread(() -> consume(arguments[0], topic)).start();
        }
    }

    static void produce(String addresses, String topic) {
        Map<String, Object> config = Map.of("bootstrap.servers", addresses, "enable.idempotence", true);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (long number = 0; ; number++) {
                String value = "Java producer " + number;
                producer.send(new ProducerRecord<>(topic, value), (stored, error) -> {
                    if (error == null) {
                        System.out.println("acked " + topic + " " + value);
                    } else {
                        error.printStackTrace();
                    }
                });
                Thread.sleep(PAUSE_MILLIS);
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    static void consume(String addresses, String topic) {
        Map<String, Object> config =
            Map.of("bootstrap.servers", addresses, "group.id", "java-" + topic, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println("got " + topic + " " + record.value());
                }
            }
        }
    }
}
