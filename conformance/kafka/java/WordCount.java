import java.util.*;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/** Counts the words of the topic `lines` into `counts` with Kafka Streams. Arguments: ADDRESS STATE-DIRECTORY [GUARANTEE] */
public class WordCount {
    public static void main(String[] arguments) {
        var config = new Properties();
        config.putAll(Map.of("application.id", "words", "bootstrap.servers", arguments[0], "state.dir", arguments[1],
            "commit.interval.ms", 100, "consumer.session.timeout.ms", 6000, "consumer.heartbeat.interval.ms", 500));
        if (arguments.length > 2) {
            // Without the cache, each count is written, so a lost or repeated one shows.
            config.putAll(Map.of("processing.guarantee", arguments[2], "statestore.cache.max.bytes", 0));
        }
        var builder = new StreamsBuilder();
        builder.stream("lines", Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()))
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues(count -> count.toString())
            .to("counts", Produced.with(Serdes.String(), Serdes.String()));
        new KafkaStreams(builder.build(), config).start();
    }
}
