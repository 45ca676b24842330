import java.time.Duration;
import java.util.*;

import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Writes the records of test_exchange.py, or prints those of a topic. Arguments: ADDRESS write CODECS | read COUNT */
public class Exchange {
    public static void main(String[] arguments) throws Exception {
        if (arguments[1].equals("read")) {
            read(arguments[0], Integer.parseInt(arguments[2]));
            return;
        }
        for (String codec : arguments[2].split(",")) {
            write(arguments[0], codec);
        }
    }

    static void write(String address, String codec) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "compression.type", codec, "linger.ms", 9000);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            var first = new ProducerRecord<>("exchange", "key", "value ".repeat(50));
            first.headers().add("a", "1".getBytes()).add("a", "2".getBytes());
            producer.send(first);
            producer.send(new ProducerRecord<>("exchange", null, "no key"));
            var last = producer.send(new ProducerRecord<>("exchange", "no value", null));
            producer.flush();
            last.get();
        }
    }

    static void read(String address, int count) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "group.id", "java", "auto.offset.reset", "earliest");
        var json = new ObjectMapper();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("exchange"));
            while (count > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    var headers = new ArrayList<List<String>>();
                    record.headers().forEach(header -> headers.add(List.of(header.key(), new String(header.value()))));
                    System.out.println(json.writeValueAsString(Arrays.asList(record.key(), record.value(), headers)));
                    count--;
                }
            }
        }
    }
}
