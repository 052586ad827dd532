import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** For each line with two tab-separated schemas, prints both, whether the first reads the second, and the reverse. */
public class AvroReference {
  public static void main(String[] args) throws Exception {
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    try (var out = new PrintWriter(System.out, false, StandardCharsets.UTF_8)) {
      for (String line; (line = in.readLine()) != null; ) {
        String[] texts = line.split("\t");
        try {
          Schema a = new Schema.Parser().parse(texts[0]);
          Schema b = new Schema.Parser().parse(texts[1]);
          out.print(a + "\t" + b + "\t" + reads(a, b) + "\t" + reads(b, a) + "\n");
        } catch (RuntimeException e) {
          out.print(e.toString().replace('\n', ' ') + "\n");
        }
      }
    }
  }

  static boolean reads(Schema reader, Schema writer) {
    try {
      return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
          == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
    } catch (RuntimeException e) {
      if (String.valueOf(e.getMessage()).contains("matches multiple fields")) {
        return false;
      }
      throw e;
    }
  }
}
