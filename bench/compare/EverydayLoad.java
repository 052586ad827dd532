import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.LongSerializer;

/** Each input line is a load, a topic, milliseconds and the client's properties. The response is the operations per second. */
public class EverydayLoad {
    final String topic;
    final long nanos;
    final Map<String, Object> properties = new HashMap<>();
    final AtomicLong counter = new AtomicLong();

    EverydayLoad(String[] fields) {
        topic = fields[1];
        nanos = Long.parseLong(fields[2]) * 1_000_000;
        Arrays.stream(fields).skip(3).map(p -> p.split("=")).forEach(p -> properties.put(p[0], p[1]));
    }

    /** Repeats a step that returns its number of operations. The first one connects, and does not count. */
    double rate(Callable<Long> step, Runnable finish) throws Exception {
        step.call();
        finish.run();
        long began = System.nanoTime(), operations = 0;
        while (System.nanoTime() - began < nanos) {
            operations += step.call();
        }
        finish.run();
        return operations * 1e9 / (System.nanoTime() - began);
    }

    double produce(boolean waits) throws Exception {
        var failure = new AtomicReference<Exception>();
        var value = new byte[1000];
        try (var producer = new KafkaProducer<>(properties, new LongSerializer(), new ByteArraySerializer())) {
            double rate = rate(() -> {
                var sent = producer.send(new ProducerRecord<>(topic, counter.incrementAndGet(), value), (m, e) -> failure.compareAndSet(null, e));
                if (waits) {
                    sent.get();
                }
                return 1L;
            }, producer::flush);
            if (failure.get() != null) {
                throw failure.get();
            }
            return rate;
        }
    }

    KafkaConsumer<byte[], byte[]> consumer() {
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    double commit() throws Exception {
        try (var consumer = consumer()) {
            return rate(() -> {
                consumer.commitSync(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(counter.incrementAndGet())));
                return 1L;
            }, () -> {});
        }
    }

    double replay() throws Exception {
        try (var consumer = consumer()) {
            var partitions = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
            long records = consumer.endOffsets(partitions).values().stream().mapToLong(n -> n).sum();
            consumer.assign(partitions);
            return rate(() -> {
                partitions.forEach(p -> consumer.seek(p, 0));
                for (long read = 0; read < records; ) {
                    read += consumer.poll(Duration.ofSeconds(1)).count();
                }
                return records;
            }, () -> {});
        }
    }

    public static void main(String[] ignored) throws Exception {
        var responses = System.out;
        System.setOut(System.err);
        var requests = new BufferedReader(new InputStreamReader(System.in));
        for (String request; (request = requests.readLine()) != null; ) {
            String[] fields = request.split(" ");
            var load = new EverydayLoad(fields);
            responses.println(switch (fields[0]) {
                case "stream" -> load.produce(false);
                case "wait" -> load.produce(true);
                case "commit" -> load.commit();
                case "replay" -> load.replay();
                default -> throw new IllegalArgumentException(request);
            });
        }
    }
}
