import java.time.Duration;
import java.util.*;

import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints the values that it processes, in one line for each poll. At the value "bad" it throws, closes its consumer
 * and makes a new one. It runs until it is killed.
 * Arguments: ADDRESS GROUP TOPIC implicit|explicit
 */
public class RestartedShareWorker {
    static class BadRecord extends Exception {}

    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", arguments[3]);
        while (true) {
            try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(arguments[2]));
                while (true) {
                    processPoll(consumer, arguments[3]);
                }
            } catch (BadRecord expected) {
                System.out.println("starting again");
            }
        }
    }

    static void processPoll(ShareConsumer<String, String> consumer, String ackMode) throws BadRecord {
        List<String> processed = new ArrayList<>();
        try {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                if (record.value().equals("bad")) {
                    throw new BadRecord();
                }
                processed.add(record.value());
                if (ackMode.equals("explicit")) {
                    consumer.acknowledge(record);
                }
            }
        } finally {
            if (!processed.isEmpty()) {
                System.out.println("processed " + String.join(" ", processed));
            }
        }
    }
}
