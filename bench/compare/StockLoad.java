import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.Arrays;
import java.util.Locale;
import org.apache.kafka.tools.ConsumerPerformance;
import org.apache.kafka.tools.ProducerPerformance;

/**
 * Runs Kafka's performance tools repeatedly in one JVM, so that the client is warm. Each input line is "produce" or "consume" and the
 * tool's arguments, separated by tabs. The response is the last line that the tool printed.
 */
public class StockLoad {
    public static void main(String[] ignored) throws Exception {
        Locale.setDefault(Locale.ROOT);
        PrintStream responses = System.out;
        var requests = new BufferedReader(new InputStreamReader(System.in));
        for (String request; (request = requests.readLine()) != null; ) {
            String[] fields = request.split("\t");
            String[] args = Arrays.copyOfRange(fields, 1, fields.length);
            var output = new ByteArrayOutputStream();
            System.setOut(new PrintStream(output, true));
            if (fields[0].equals("produce")) {
                ProducerPerformance.main(args);
            } else {
                ConsumerPerformance.main(args);
            }
            String text = output.toString().strip();
            responses.println(text.substring(text.lastIndexOf('\n') + 1));
        }
    }
}
