import java.util.*;

import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs transactions one after the other, and prints how many seconds the second half of them took.
 * Arguments: ADDRESS TOPIC TRANSACTIONS RECORDS-IN-EACH ABORTED-OF-TEN
 */
public class Transactions {
    public static void main(String[] arguments) {
        String topic = arguments[1];
        int[] numbers = Arrays.stream(arguments).skip(2).mapToInt(Integer::parseInt).toArray();
        int count = numbers[0], records = numbers[1], aborted = numbers[2];
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "transactional.id", topic);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            int partitions = producer.partitionsFor(topic).size();
            long start = 0;
            for (int number = 0; number < count; number++) {
                if (number == count / 2) {
                    start = System.nanoTime();
                }
                producer.beginTransaction();
                for (int record = 0; record < records; record++) {
                    producer.send(new ProducerRecord<>(topic, record % partitions, null, new byte[256]));
                }
                if (number % 10 < aborted) {
                    // An abort would drop the records that are not sent yet.
                    producer.flush();
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            }
            System.out.println((System.nanoTime() - start) / 1e9);
        }
    }
}
