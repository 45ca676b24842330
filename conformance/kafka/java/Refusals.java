import java.util.*;
import java.util.concurrent.ExecutionException;

import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** An idempotent producer with zstd sends values to `orders`, and prints each refusal or null. Arguments: ADDRESS HEX... */
public class Refusals {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "compression.type", "zstd", "enable.idempotence", true);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (String hex : Arrays.copyOfRange(arguments, 1, arguments.length)) {
                String refusal = null;
                try {
                    producer.send(new ProducerRecord<>("orders", HexFormat.of().parseHex(hex))).get();
                } catch (ExecutionException error) {
                    refusal = ((InvalidRecordException) error.getCause()).getMessage();
                }
                System.out.println(new ObjectMapper().writeValueAsString(refusal));
            }
        }
    }
}
