import java.util.HexFormat;

import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.*;
import org.apache.flink.formats.avro.registry.confluent.*;

/** Prints a value as JSON, and then in hex as Flink's format writes it. Arguments: REGISTRY SCHEMA HEX */
public class Format {
    public static void main(String[] arguments) throws Exception {
        String registry = arguments[0];
        Schema schema = new Schema.Parser().parse(arguments[1]);
        GenericRecord order = ConfluentRegistryAvroDeserializationSchema.forGeneric(schema, registry)
            .deserialize(HexFormat.of().parseHex(arguments[2]));
        byte[] written = ConfluentRegistryAvroSerializationSchema.forGeneric("orders-value", schema, registry).serialize(order);
        System.out.write((order + "\n" + HexFormat.of().formatHex(written) + "\n").getBytes("UTF-8"));
        System.out.flush();
    }
}
