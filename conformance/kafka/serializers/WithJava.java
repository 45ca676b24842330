// Does the tasks that `__init__.py` describes with Confluent's Java serializers.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.Message;
import com.google.protobuf.TypeRegistry;
import com.google.protobuf.util.JsonFormat;
import io.confluent.kafka.schemaregistry.avro.AvroSchema;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaUtils;
import io.confluent.kafka.schemaregistry.json.JsonSchemaUtils;
import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import io.confluent.kafka.serializers.json.KafkaJsonSchemaDeserializer;
import io.confluent.kafka.serializers.json.KafkaJsonSchemaSerializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufSerializer;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serializer;

public class WithJava {
    static final ObjectMapper JSON = new ObjectMapper();
    static final HexFormat HEX = HexFormat.of();

    interface Action {
        Object on(JsonNode message) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        // The libraries may log to standard output.
        var answers = System.out;
        System.setOut(System.err);
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var task = JSON.readTree(lines.nextLine());
            answers.write(JSON.writeValueAsBytes(task.get("action").asText().equals("write") ? write(task) : read(task)));
            answers.println();
        }
    }

    @SuppressWarnings({"rawtypes", "unchecked"})
    static List<Object> write(JsonNode task) {
        Serializer serializer = switch (task.get("kind").asText()) {
            case "AVRO" -> new KafkaAvroSerializer();
            case "JSON" -> new KafkaJsonSchemaSerializer();
            default -> new KafkaProtobufSerializer();
        };
        try (serializer) {
            serializer.configure(Map.of(
                "schema.registry.url", task.get("url").asText(),
                "auto.register.schemas", task.get("register").asBoolean(),
                "normalize.schemas", task.get("normalize").asBoolean(),
                "use.latest.version", task.get("latest").asBoolean()), false);
            return outcomes(task, it -> HEX.formatHex(serializer.serialize(task.get("topic").asText(), value(task, it))));
        }
    }

    static Object value(JsonNode task, JsonNode message) throws Exception {
        var schema = task.get("schema").asText();
        var content = message.get("content");
        return switch (task.get("kind").asText()) {
            case "AVRO" -> AvroSchemaUtils.toObject(content, new AvroSchema(schema));
            case "JSON" -> JsonSchemaUtils.envelope(JSON.readTree(schema), content);
            default -> {
                var builder = DynamicMessage.newBuilder(types(task).find(message.get("name").asText()));
                JsonFormat.parser().merge(content.toString(), builder);
                yield builder.build();
            }
        };
    }

    static TypeRegistry types(JsonNode task) throws Exception {
        var files = new ArrayList<FileDescriptor>();
        for (var file : FileDescriptorSet.parseFrom(HEX.parseHex(task.get("files").asText())).getFileList()) {
            files.add(FileDescriptor.buildFrom(file, files.toArray(FileDescriptor[]::new)));
        }
        return TypeRegistry.newBuilder().add(files.get(files.size() - 1).getMessageTypes()).build();
    }

    static List<Object> read(JsonNode task) {
        var kind = task.get("kind").asText();
        Deserializer<?> deserializer = switch (kind) {
            case "AVRO" -> new KafkaAvroDeserializer();
            case "JSON" -> new KafkaJsonSchemaDeserializer<>();
            default -> new KafkaProtobufDeserializer<>();
        };
        try (deserializer) {
            deserializer.configure(Map.of("schema.registry.url", task.get("url").asText()), false);
            return outcomes(task, it -> {
                Object value = deserializer.deserialize(task.get("topic").asText(), HEX.parseHex(it.get("content").asText()));
                return switch (kind) {
                    case "AVRO" -> JSON.readTree(value.toString());
                    case "JSON" -> value;
                    default -> JSON.readTree(JsonFormat.printer().print((Message) value));
                };
            });
        }
    }

    static List<Object> outcomes(JsonNode task, Action action) {
        var outcomes = new ArrayList<Object>();
        for (var message : task.get("messages")) {
            try {
                outcomes.add(Map.of("content", action.on(message)));
            } catch (Exception error) {
                outcomes.add(Map.of("error", String.valueOf(error.getCause() == null ? error : error.getCause())));
            }
        }
        return outcomes;
    }
}
