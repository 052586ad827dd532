import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Commits transactions of one record of 100 bytes, as fast as the producers get their answers.
 *
 * <p>Each line of standard input, or the arguments, is a load: BOOTSTRAP TOPIC PRODUCERS OFFSETS WARM_UP_MS DURATION_MS, where OFFSETS is true if
 * each transaction also commits an offset. It is answered with the line "measuring" after the warm-up, "measured" after the duration, and a result in
 * JSON, as package bench has it. One JVM for all loads is warm for all of them.
 */
public final class TransactionLoad {
    private enum Phase { WARM_UP, MEASURING, ENDED }

    private final String bootstrap;
    private final String topic;
    private final boolean offsets;
    private final byte[] value = new byte[100];
    private final CountDownLatch ready;
    private final List<long[]> latencies = new ArrayList<>();
    private volatile Phase phase = Phase.WARM_UP;
    private volatile Exception failure;

    private TransactionLoad(String bootstrap, String topic, int producers, boolean offsets) {
        this.bootstrap = bootstrap;
        this.topic = topic;
        this.offsets = offsets;
        ready = new CountDownLatch(producers);
        Arrays.fill(value, (byte) 'x');
    }

    public static void main(String[] args) throws Exception {
        if (args.length > 0) {
            load(args);
            return;
        }
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            load(line.split(" "));
        }
    }

    private static void load(String[] args) throws Exception {
        int producers = Integer.parseInt(args[2]);
        TransactionLoad load = new TransactionLoad(args[0], args[1], producers, Boolean.parseBoolean(args[3]));
        System.out.println(load.run(producers, Long.parseLong(args[4]), Long.parseLong(args[5])));
    }

    private String run(int producers, long warmUp, long duration) throws InterruptedException {
        List<Thread> threads = new ArrayList<>();
        for (int i = 0; i < producers; i++) {
            Thread thread = new Thread(this::produce, "producer-" + i);
            thread.start();
            threads.add(thread);
        }
        ready.await();
        sleep(warmUp);
        System.out.println("measuring");
        long begun = System.nanoTime();
        phase = Phase.MEASURING;
        sleep(duration);
        phase = Phase.ENDED;
        double seconds = (System.nanoTime() - begun) / 1e9;
        System.out.println("measured");
        for (Thread thread : threads) {
            thread.join();
        }
        return failure == null ? result(seconds)
            : "{\"errors\":1,\"firstError\":\"" + failure.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ") + "\"}";
    }

    /** Waits so long, or until a producer has failed. */
    private void sleep(long millis) throws InterruptedException {
        for (long end = System.nanoTime() + millis * 1_000_000; failure == null && System.nanoTime() < end;) {
            Thread.sleep(Math.min(100, Math.max(1, (end - System.nanoTime()) / 1_000_000)));
        }
    }

    private void produce() {
        long[] took = new long[1 << 10];
        int count = 0;
        try (KafkaProducer<byte[], byte[]> producer = newProducer()) {
            producer.initTransactions();
            ConsumerGroupMetadata group = newGroup();
            ready.countDown();
            for (long n = 1; phase != Phase.ENDED && failure == null; n++) {
                long begun = System.nanoTime();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, value));
                if (offsets) {
                    producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(n)), group);
                }
                // Without this, kafka-clients 4 may send the commit before the record, about once in 100,000 transactions: it looks for unsent
                // records before it looks for the commit, and both can come in between.
                producer.flush();
                producer.commitTransaction();
                if (phase == Phase.MEASURING) {
                    took = count == took.length ? Arrays.copyOf(took, 2 * count) : took;
                    took[count++] = System.nanoTime() - begun;
                }
            }
        } catch (Exception e) {
            failure = e;
            ready.countDown();
        }
        synchronized (latencies) {
            latencies.add(Arrays.copyOf(took, count));
        }
    }

    private KafkaProducer<byte[], byte[]> newProducer() {
        Map<String, Object> properties = Map.of("bootstrap.servers", bootstrap, "transactional.id", "load-" + UUID.randomUUID());
        return new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private ConsumerGroupMetadata newGroup() {
        Map<String, Object> properties = Map.of("bootstrap.servers", bootstrap, "group.id", "group-" + UUID.randomUUID());
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            return consumer.groupMetadata();
        }
    }

    private String result(double seconds) {
        long[] all = latencies.stream().flatMapToLong(Arrays::stream).sorted().toArray();
        return String.format(Locale.ROOT, "{\"records\":%d,\"seconds\":%.3f,\"recordsPerSecond\":%.1f,\"latency\":"
            + "{\"p50Micros\":%d,\"p90Micros\":%d,\"p99Micros\":%d,\"p999Micros\":%d,\"maxMicros\":%d}}",
            all.length, seconds, all.length / seconds, at(all, 0.5), at(all, 0.9), at(all, 0.99), at(all, 0.999), at(all, 1));
    }

    private static long at(long[] sorted, double quantile) {
        return sorted.length == 0 ? 0 : sorted[(int) Math.ceil(quantile * sorted.length) - 1] / 1000;
    }
}
