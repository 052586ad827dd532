import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.concurrent.SynchronousQueue;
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
 * A line with "limit" and records per second slows the running stream down, and has no response.
 */
public class StockLoad {
    static final long PACED_INTERVAL_NANOS = 100_000; // 10,000 records/s
    static final int PACED_WARM_UP_RECORDS = 5_000;
    static final int RECORDS_PER_LIMIT_CHECK = 64;
    static final long MAX_LIMIT_CREDIT_NANOS = 100_000_000; // a stream that was stalled catches up by this much

    static byte[][] values;
    static volatile double limit;

    final String topic;
    final long nanos;
    final long maxRecords;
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
        var max = (String) properties.remove("load.max.records");
        maxRecords = max == null ? Long.MAX_VALUE : Long.parseLong(max);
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
            String figures = switch (load) {
                case "paced" -> paced(producer);
                case "lagging" -> lagging(producer);
                default -> stream(producer, load.equals("wait"));
            };
            checkSends();
            return "{\"records\": " + sent + ", " + figures + "}";
        }
    }

    String stream(KafkaProducer<byte[], byte[]> producer, boolean waits) throws Exception {
        Callback check = (metadata, e) -> failure.compareAndSet(null, e);
        long began = System.nanoTime(), due = began, records = 0;
        for (; records < maxRecords && System.nanoTime() - began < nanos; records++) {
            if (records % RECORDS_PER_LIMIT_CHECK == 0) {
                due = Math.max(due + (long) (RECORDS_PER_LIMIT_CHECK * 1e9 / limit), System.nanoTime() - MAX_LIMIT_CREDIT_NANOS);
                sleepUntil(due);
            }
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
            sleepUntil(due);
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

    /** The consumer reads from the beginning at the producer's rate, so it lags by as long as the topic has been written. */
    String lagging(KafkaProducer<byte[], byte[]> producer) throws Exception {
        var reading = new FutureTask<>(() -> {
            try (var consumer = newConsumer()) {
                var partitions = partitions(consumer);
                consumer.assign(partitions);
                consumer.beginningOffsets(partitions).forEach(consumer::seek);
                long began = System.nanoTime(), records = 0, inPoll = 0;
                while (records < nanos / PACED_INTERVAL_NANOS) {
                    sleepUntil(began + records * PACED_INTERVAL_NANOS);
                    long polled = System.nanoTime();
                    records += consumer.poll(Duration.ofSeconds(1)).count();
                    inPoll += System.nanoTime() - polled;
                }
                return "\"consumed\": " + records + ", \"poll micros\": " + inPoll / 1e3 / records;
            }
        });
        new Thread(reading).start();
        try {
            return paced(producer) + ", " + reading.get();
        } finally {
            reading.cancel(true);
        }
    }

    KafkaConsumer<byte[], byte[]> newConsumer() {
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    List<TopicPartition> partitions(KafkaConsumer<byte[], byte[]> consumer) {
        return consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
    }

    /** Reads the whole topic, and does so again until the time is over. */
    String consume() throws Exception {
        try (var consumer = newConsumer()) {
            var partitions = partitions(consumer);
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

    static void sleepUntil(long due) {
        while (due - System.nanoTime() > 0) {
            LockSupport.parkNanos(due - System.nanoTime());
        }
    }

    /** Ends the JVM when the input does, even during a load. */
    static void readRequests(SynchronousQueue<String[]> requests) {
        try (var lines = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = lines.readLine()) != null; ) {
                String[] fields = line.split("\t");
                if (fields[0].equals("limit")) {
                    limit = Double.parseDouble(fields[1]);
                } else {
                    limit = Double.POSITIVE_INFINITY;
                    requests.put(fields);
                }
            }
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    public static void main(String[] ignored) throws Exception {
        var responses = System.out;
        System.setOut(System.err);
        var requests = new SynchronousQueue<String[]>();
        new Thread(() -> readRequests(requests)).start();
        while (true) {
            String[] fields = requests.take();
            try {
                var load = new StockLoad(fields);
                responses.println(fields[0].equals("consume") ? load.consume() : load.produce(fields[0]));
            } catch (Exception e) {
                responses.println(e.toString().replace('\n', ' '));
            }
        }
    }
}
