import java.time.Duration;
import java.util.*;

import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Treats each record as its value says. Prints the value and the delivery count, unless it renews the lock.
 * It accepts a released record at the second try, and a renewed one when its first lock would be over.
 * Arguments: ADDRESS GROUP TOPIC RECORDS
 */
public class ShareWorker {
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit");
        Map<Long, Long> firstSeen = new HashMap<>();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            for (int open = Integer.parseInt(arguments[3]); open > 0; ) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    long now = System.nanoTime() / 1_000_000;
                    long age = now - firstSeen.computeIfAbsent(record.offset(), offset -> now);
                    int tries = record.deliveryCount().orElseThrow();
                    int lock = consumer.acquisitionLockTimeoutMs().orElseThrow();
                    AcknowledgeType type = switch (record.value()) {
                        case "release" -> tries == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                        case "renew" -> age < lock + 500 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                        case "reject" -> AcknowledgeType.REJECT;
                        default -> AcknowledgeType.ACCEPT;
                    };
                    consumer.acknowledge(record, type);
                    if (type != AcknowledgeType.RENEW) {
                        System.out.println(record.value() + " " + tries);
                    }
                    if (type == AcknowledgeType.ACCEPT || type == AcknowledgeType.REJECT) {
                        open--;
                    }
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(it -> { throw new IllegalStateException(it); }));
            }
        }
    }
}
