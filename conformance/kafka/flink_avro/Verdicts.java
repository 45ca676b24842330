import java.io.*;

import org.apache.avro.*;

/** Reads lines with a writer's schema, a tab and a reader's schema. Prints Apache Avro's verdict on each, or INVALID. */
public class Verdicts {
    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(Verdicts::verdict).forEach(System.out::println);
    }

    static String verdict(String line) {
        Schema writer, reader;
        try {
            writer = new Schema.Parser().parse(line.split("\t")[0]);
            reader = new Schema.Parser().parse(line.split("\t")[1]);
        } catch (RuntimeException error) {
            return "INVALID";
        }
        return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
    }
}
