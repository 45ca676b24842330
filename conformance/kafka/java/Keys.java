import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HexFormat;
import java.util.Map;

import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Sends a record for each hexadecimal key on standard input, with the default partitioner. Arguments: ADDRESS TOPIC */
public class Keys {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0]);
        var lines = new BufferedReader(new InputStreamReader(System.in));
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (String hex : lines.lines().toList()) {
                producer.send(new ProducerRecord<>(arguments[1], HexFormat.of().parseHex(hex), "java".getBytes()));
            }
        }
    }
}
