// Encodes values as Confluent's serializer does: a zero byte, the schema's id, and then Avro.
package shop;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

/** Each call asks the registry. A service with many messages should cache the answers. */
final class Avro {
  private static final byte MAGIC = 0;
  private static final int HEADER_SIZE = 1 + Integer.BYTES;

  static byte[] encode(String subject, GenericRecord record)
      throws IOException, InterruptedException {
    // A schema that is registered again keeps its id.
    var request = Map.of("schema", record.getSchema().toString());
    int id = Http.post("/subjects/" + subject + "/versions", request).required("id").asInt();

    var value = new ByteArrayOutputStream();
    value.write(ByteBuffer.allocate(HEADER_SIZE).put(MAGIC).putInt(id).array());
    var encoder = EncoderFactory.get().binaryEncoder(value, null);
    new GenericDatumWriter<GenericRecord>(record.getSchema()).write(record, encoder);
    encoder.flush();
    return value.toByteArray();
  }

  static GenericRecord decode(byte[] value) throws IOException, InterruptedException {
    var buffer = ByteBuffer.wrap(value);
    if (value.length < HEADER_SIZE || buffer.get() != MAGIC) {
      throw new IOException("the value does not begin with the id of a schema");
    }
    String text = Http.get("/schemas/ids/" + buffer.getInt()).required("schema").asText();
    Schema schema = new Schema.Parser().parse(text);
    var decoder = DecoderFactory.get().binaryDecoder(value, HEADER_SIZE, buffer.remaining(), null);
    return new GenericDatumReader<GenericRecord>(schema).read(null, decoder);
  }
}
