import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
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
import org.apache.kafka.tools.ProducerPerformance;

/**
 * Runs loads of Kafka's Java clients in one JVM, so that they are warm. Each input line has a load, a topic, milliseconds and properties,
 * separated by tabs. The response is a line with the figures in JSON, or with an error. The properties are the client's, and these:
 *
 * <ul>
 * <li>load.values: a file with the values, each after its length in four bytes
 * <li>load.max.bytes: the bytes of values that end a stream
 * <li>load.flush: the producer flushes before it repeats the values
 * <li>load.groups: so many consumer groups read a stream, which ends when they have all its records
 * </ul>
 */
public class StockLoad {
    static final long PACED_INTERVAL_NANOS = 100_000; // 10,000 records/s
    static final int PACED_WARM_UP_RECORDS = 5_000;
    static final int REPLAY_CONSUMERS = 6;
    static final int PERF_TEST_RECORD_BYTES = 500;

    static final Map<String, byte[][]> valuesByFile = new HashMap<>();

    final String topic;
    final long nanos;
    final byte[][] values;
    final long maxBytes;
    final boolean flushes;
    final int groups;
    final Map<String, Object> properties = new HashMap<>();
    final AtomicReference<Exception> failure = new AtomicReference<>();
    final List<FutureTask<?>> tasks = new ArrayList<>();
    int sent;
    long sentBytes;
    volatile long groupRecords = Long.MAX_VALUE; // known when the stream has ended

    StockLoad(String[] fields) throws Exception {
        topic = fields[1];
        nanos = Long.parseLong(fields[2]) * 1_000_000;
        var own = new HashMap<String, String>();
        for (String property : Arrays.copyOfRange(fields, 3, fields.length)) {
            String[] parts = property.split("=", 2);
            if (parts[0].startsWith("load.")) {
                own.put(parts[0], parts[1]);
            } else {
                properties.put(parts[0], parts[1]);
            }
        }
        values = readValues(own.get("load.values"));
        maxBytes = Long.parseLong(own.getOrDefault("load.max.bytes", "" + Long.MAX_VALUE));
        flushes = own.containsKey("load.flush");
        groups = Integer.parseInt(own.getOrDefault("load.groups", "0"));
    }

    static byte[][] readValues(String file) throws Exception {
        if (!valuesByFile.containsKey(file)) {
            var list = new ArrayList<byte[]>();
            for (var in = ByteBuffer.wrap(Files.readAllBytes(Path.of(file))); in.hasRemaining(); in.get(list.getLast())) {
                list.add(new byte[in.getInt()]);
            }
            valuesByFile.put(file, list.toArray(byte[][]::new));
        }
        return valuesByFile.get(file);
    }

    String run(String load) throws Exception {
        try {
            return switch (load) {
                case "consume" -> consume();
                case "perf-test" -> perfTest();
                default -> produce(load);
            };
        } finally {
            tasks.forEach(task -> task.cancel(true));
        }
    }

    /** Runs work in a thread that does not outlast the load. */
    <T> FutureTask<T> start(Callable<T> work) {
        var task = new FutureTask<>(work);
        tasks.add(task);
        new Thread(task).start();
        return task;
    }

    ProducerRecord<byte[], byte[]> next() throws Exception {
        checkSends();
        byte[] value = values[sent++ % values.length];
        sentBytes += value.length;
        return new ProducerRecord<>(topic, value);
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
            return "{\"records\": " + sent + ", \"bytes\": " + sentBytes + ", " + figures + "}";
        }
    }

    String stream(KafkaProducer<byte[], byte[]> producer, boolean waits) throws Exception {
        Callback check = (metadata, e) -> failure.compareAndSet(null, e);
        var readers = startGroups();
        long began = System.nanoTime(), records = 0;
        for (; sentBytes < maxBytes && System.nanoTime() - began < nanos; records++) {
            if (flushes && sent % values.length == 0) {
                producer.flush();
            }
            var acknowledged = producer.send(next(), check);
            if (waits) {
                acknowledged.get();
            }
        }
        producer.flush();
        checkSends();
        long ended = System.nanoTime();
        groupRecords = records;
        for (var reader : readers) {
            ended = Math.max(ended, reader.get());
        }
        return rate(records, ended - began);
    }

    /** Returns when a member of each group is at the end of the topic. Each task's result is the time when it had read the stream. */
    List<FutureTask<Long>> startGroups() throws Exception {
        var joined = new CountDownLatch(groups);
        var readers = new ArrayList<FutureTask<Long>>();
        while (readers.size() < groups) {
            readers.add(start(() -> {
                try (var consumer = newConsumer(Map.of("group.id", UUID.randomUUID().toString()))) {
                    try {
                        consumer.subscribe(List.of(topic));
                        while (consumer.assignment().isEmpty()) {
                            consumer.poll(Duration.ofMillis(20));
                        }
                        consumer.assignment().forEach(consumer::position);
                    } finally {
                        joined.countDown();
                    }
                    for (long records = 0; records < groupRecords; ) {
                        records += consumer.poll(Duration.ofMillis(20)).count();
                    }
                    return System.nanoTime();
                }
            }));
        }
        joined.await();
        return readers;
    }

    String perfTest() throws Exception {
        long records = maxBytes / PERF_TEST_RECORD_BYTES;
        var args = new ArrayList<>(List.of(
            "--topic", topic, "--num-records", "" + records, "--record-size", "" + PERF_TEST_RECORD_BYTES, "--throughput", "-1", "--command-property"));
        properties.forEach((name, value) -> args.add(name + "=" + value));
        long began = System.nanoTime();
        ProducerPerformance.main(args.toArray(String[]::new));
        return "{\"records\": " + records + ", \"bytes\": " + records * PERF_TEST_RECORD_BYTES + ", " + rate(records, System.nanoTime() - began) + "}";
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
        var reading = start(() -> {
            try (var consumer = newConsumer(Map.of())) {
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
        return paced(producer) + ", " + reading.get();
    }

    KafkaConsumer<byte[], byte[]> newConsumer(Map<String, Object> more) {
        var all = new HashMap<>(properties);
        all.putAll(more);
        return new KafkaConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    List<TopicPartition> partitions(KafkaConsumer<byte[], byte[]> consumer) {
        return consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
    }

    record Replay(long records, long began, long ended) {}

    /** Reads the whole topic with several consumers, because one has only one fetch in flight for each broker, and one thread to parse it. */
    String consume() throws Exception {
        var readers = new ArrayList<FutureTask<Replay>>();
        while (readers.size() < REPLAY_CONSUMERS) {
            int share = readers.size();
            readers.add(start(() -> {
                try (var consumer = newConsumer(Map.of())) {
                    var partitions = partitions(consumer).stream().filter(p -> p.partition() % REPLAY_CONSUMERS == share).toList();
                    var ends = consumer.endOffsets(partitions);
                    consumer.assign(partitions);
                    consumer.beginningOffsets(partitions).forEach(consumer::seek);
                    long began = System.nanoTime(), records = 0;
                    while (!consumer.paused().containsAll(partitions)) {
                        records += consumer.poll(Duration.ofSeconds(1)).count();
                        // A fetch at the end of a partition would wait for more records.
                        consumer.pause(partitions.stream().filter(p -> consumer.position(p) >= ends.get(p)).toList());
                    }
                    return new Replay(records, began, System.nanoTime());
                }
            }));
        }
        long records = 0, began = Long.MAX_VALUE, ended = Long.MIN_VALUE;
        for (var reader : readers) {
            records += reader.get().records();
            began = Math.min(began, reader.get().began());
            ended = Math.max(ended, reader.get().ended());
        }
        return "{\"records\": " + records + ", " + rate(records, ended - began) + "}";
    }

    static String rate(long records, long nanos) {
        return "\"records/s\": " + records * 1e9 / nanos;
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
                requests.put(line.split("\t"));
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
                responses.println(new StockLoad(fields).run(fields[0]));
            } catch (Exception e) {
                responses.println(e.toString().replace('\n', ' '));
            }
        }
    }
}
