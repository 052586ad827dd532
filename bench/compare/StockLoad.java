import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs loads of Kafka's Java clients in one JVM, so that they are warm. Each input line has a load, a topic, milliseconds, a file with one
 * value per line, and the client's properties, separated by tabs. The response is a line with the figures in JSON, or with an error.
 */
public class StockLoad {
    static final long PACED_INTERVAL_NANOS = 100_000; // 10,000 records/s
    static final int PACED_WARM_UP_RECORDS = 5_000;

    static byte[][] values;

    final String topic;
    final long nanos;
    final Map<String, Object> properties = new HashMap<>();
    final AtomicReference<Exception> failure = new AtomicReference<>();
    int sent;

    StockLoad(String[] fields) throws Exception {
        topic = fields[1];
        nanos = Long.parseLong(fields[2]) * 1_000_000;
        if (values == null) {
            values = Files.readAllLines(Path.of(fields[3])).stream().map(String::getBytes).toArray(byte[][]::new);
        }
        Arrays.stream(fields).skip(4).map(p -> p.split("=", 2)).forEach(p -> properties.put(p[0], p[1]));
    }

    ProducerRecord<byte[], byte[]> next() throws Exception {
        checkSends();
        return new ProducerRecord<>(topic, values[sent++ % values.length]);
    }

    void checkSends() throws Exception {
        if (failure.get() != null) {
            throw failure.get();
        }
    }

    String produce(String load) throws Exception {
        try (var producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(next()).get(); // connects
            String figures = load.equals("paced") ? paced(producer) : unthrottled(producer, load.equals("wait"));
            checkSends();
            return "{\"records\": " + sent + ", " + figures + "}";
        }
    }

    String unthrottled(KafkaProducer<byte[], byte[]> producer, boolean waits) throws Exception {
        Callback check = (metadata, e) -> failure.compareAndSet(null, e);
        long began = System.nanoTime(), records = 0;
        for (; System.nanoTime() - began < nanos; records++) {
            var acknowledged = producer.send(next(), check);
            if (waits) {
                acknowledged.get();
            }
        }
        producer.flush();
        return rate(records, began);
    }

    /** Latency counts from when a record is due, so a stall also counts for the records that it keeps from being sent. */
    String paced(KafkaProducer<byte[], byte[]> producer) throws Exception {
        var micros = new long[PACED_WARM_UP_RECORDS + (int) (nanos / PACED_INTERVAL_NANOS)];
        long began = System.nanoTime();
        for (int i = 0; i < micros.length; i++) {
            int index = i;
            long due = began + i * PACED_INTERVAL_NANOS;
            while (due - System.nanoTime() > 0) {
                LockSupport.parkNanos(due - System.nanoTime());
            }
            producer.send(next(), (metadata, e) -> {
                micros[index] = (System.nanoTime() - due) / 1000;
                failure.compareAndSet(null, e);
            });
        }
        producer.flush();
        var sorted = Arrays.stream(micros).skip(PACED_WARM_UP_RECORDS).sorted().toArray();
        long n = sorted.length;
        return "\"p50\": " + sorted[(int) (n / 2)] / 1e3 + ", \"p99\": " + sorted[(int) (n * 99 / 100)] / 1e3
            + ", \"p99.9\": " + sorted[(int) (n * 999 / 1000)] / 1e3;
    }

    /** Reads the whole topic, and does so again until the time is over. */
    String consume() throws Exception {
        properties.put("auto.offset.reset", "earliest"); // retention may overtake the consumer
        try (var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
            var ends = consumer.endOffsets(partitions);
            var starts = consumer.beginningOffsets(partitions);
            consumer.assign(partitions);
            long began = System.nanoTime(), records = 0;
            do {
                starts.forEach(consumer::seek);
                while (partitions.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                    records += consumer.poll(Duration.ofSeconds(1)).count();
                }
            } while (System.nanoTime() - began < nanos);
            return "{\"records\": " + records + ", " + rate(records, began) + "}";
        }
    }

    static String rate(long records, long began) {
        return "\"records/s\": " + records * 1e9 / (System.nanoTime() - began);
    }

    public static void main(String[] ignored) throws Exception {
        var responses = System.out;
        System.setOut(System.err);
        var requests = new BufferedReader(new InputStreamReader(System.in));
        for (String request; (request = requests.readLine()) != null; ) {
            String[] fields = request.split("\t");
            try {
                var load = new StockLoad(fields);
                responses.println(fields[0].equals("consume") ? load.consume() : load.produce(fields[0]));
            } catch (Exception e) {
                responses.println(e.toString().replace('\n', ' '));
            }
        }
    }
}
