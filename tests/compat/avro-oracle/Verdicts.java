import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads pairs of lines: a reader's schema, then a writer's. Prints the verdict, a space, and the reader's schema. */
public class Verdicts {
    public static void main(String[] arguments) throws Exception {
        List<String> lines = Files.readAllLines(Path.of(arguments[0]));
        for (int line = 0; line < lines.size(); line += 2) {
            Schema reader = new Schema.Parser().parse(lines.get(line));
            Schema writer = new Schema.Parser().parse(lines.get(line + 1));
            var result = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer);
            System.out.println(result.getType() + " " + reader);
        }
    }
}
