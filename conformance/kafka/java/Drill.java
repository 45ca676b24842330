import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.stream.*;

import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

/** The application of the failover drill in Java. drill/application.py describes its arguments, roles and output. */
public class Drill {
    static final int PARTITIONS = 3;
    static final Duration POLL = Duration.ofMillis(500);
    static final long STEP_MS = 500;
    static Map<String, Object> login;
    static Path pause;

    interface Role {
        void run(String name) throws InterruptedException;
    }

    public static void main(String[] arguments) {
        login = Map.of(
            "bootstrap.servers", arguments[0], "security.protocol", "SASL_SSL", "sasl.mechanism", "PLAIN",
            "ssl.truststore.type", "PEM", "ssl.truststore.location", arguments[1],
            "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required"
                + " username=\"shop\" password=\"shop-secret\";");
        pause = Path.of(arguments[2]);
        start("producer", Drill::produce);
        start("job", Drill::copy);
        start("assign", Drill::readAssigned);
        start("classic", Drill::readInGroup);
        start("consumer", Drill::readInGroup);
        start("queue", Drill::work);
    }

    static void start(String name, Role role) {
        new Thread(() -> {
            try {
                role.run(name);
            } catch (InterruptedException | RuntimeException error) {
                say(name, "ended", error, error.getCause());
            }
        }).start();
    }

    static void say(Object... words) {
        System.out.println(Stream.of(words).map(String::valueOf).collect(Collectors.joining(" ")));
    }

    static Map<String, Object> config(String role, Map<String, Object> own) {
        var config = new HashMap<>(login);
        config.put("client.id", "java-" + role);
        config.putAll(own);
        return config;
    }

    static Producer<String, String> producer(String role, Map<String, Object> own) {
        return new KafkaProducer<>(config(role, own), new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> member(String role) {
        var config = config(role, Map.of("group.id", "orders-java-" + role, "enable.auto.commit", false));
        config.put("isolation.level", "read_committed");
        if (role.equals("consumer")) {
            config.put("group.protocol", "consumer");
        } else {
            config.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 1000));
        }
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    static void show(String role, ConsumerRecords<String, String> records) {
        records.forEach(it -> say(role, "got", it.partition(), it.offset(), it.value()));
    }

    static void produce(String role) throws InterruptedException {
        var producer = producer(role, Map.of("enable.idempotence", true));
        int number = 0;
        while (true) {
            Thread.sleep(STEP_MS);
            if (Files.exists(pause)) {
                say(role, "paused");
                continue;
            }
            String value = "java-" + number;
            say(role, "sent", value);
            producer.send(new ProducerRecord<>("orders", number % PARTITIONS, null, value), (place, error) -> {
                if (error == null) {
                    say(role, "acked", place.partition(), place.offset(), value);
                } else {
                    say(role, "failed", value, error);
                }
            });
            number++;
        }
    }

    static void copy(String role) throws InterruptedException {
        var consumer = member(role);
        while (true) {
            var producer = producer(role, Map.of("transactional.id", "orders-java", "transaction.timeout.ms", 10_000));
            try {
                producer.initTransactions();
                consumer.committed(consumer.assignment()).forEach(consumer::seek);
                while (true) {
                    copyOnce(consumer, producer);
                    Thread.sleep(STEP_MS);
                }
            } catch (KafkaException error) {
                say(role, "reopened", error, error.getCause());
                producer.close(Duration.ZERO);
                Thread.sleep(STEP_MS);
            }
        }
    }

    static void copyOnce(Consumer<String, String> consumer, Producer<String, String> producer) {
        var records = consumer.poll(POLL);
        if (records.isEmpty()) {
            return;
        }
        producer.beginTransaction();
        for (var record : records) {
            producer.send(new ProducerRecord<>("orders.results", record.partition(), "java", record.value()));
        }
        producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
        producer.commitTransaction();
        show("job", records);
    }

    static void readAssigned(String role) {
        var consumer = new KafkaConsumer<>(config(role, Map.of()), new StringDeserializer(), new StringDeserializer());
        var partitions = IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition("orders", it)).toList();
        consumer.assign(partitions);
        partitions.forEach(it -> consumer.seek(it, 0));
        while (true) {
            show(role, consumer.poll(POLL));
        }
    }

    static void readInGroup(String role) throws InterruptedException {
        var consumer = member(role);
        while (true) {
            var records = consumer.poll(POLL);
            show(role, records);
            try {
                consumer.commitSync(records.nextOffsets());
                records.nextOffsets().forEach((it, next) -> say(role, "committed", it.partition(), next.offset()));
            } catch (KafkaException error) {
                say(role, "error", error);
            }
            Thread.sleep(STEP_MS);
        }
    }

    static void work(String role) throws InterruptedException {
        var config = config(role, Map.of("group.id", "orders-java-queue"));
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        while (true) {
            show(role, consumer.poll(POLL));
            Thread.sleep(STEP_MS);
            consumer.commitSync().values().forEach(error -> error.ifPresent(it -> say(role, "error", it)));
        }
    }
}
