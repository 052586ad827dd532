import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Members of group g that process topic t with a handler of 20 ms, and print each run as "run BEGIN END PARTITION OFFSET DELIVERIES KEY", with
 * times in microseconds. On SIGTERM, each prints "received BYTES" and closes.
 *
 * <p>Arguments: bootstrap, the number of members, and the percentage of first deliveries to release. With 0 members, it is one ordinary consumer.
 */
public class KeyOrder {
    static volatile boolean stopping;

    public static void main(String[] args) {
        int members = Integer.parseInt(args[1]);
        List<Thread> threads = new ArrayList<>();
        for (int i = 0; i < Math.max(members, 1); i++) {
            threads.add(Thread.ofPlatform().start(members == 0 ? () -> consume(args[0]) : () -> share(args[0], Integer.parseInt(args[2]))));
        }
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            for (Thread thread : threads) {
                try {
                    thread.join();
                } catch (InterruptedException _) {
                    return;
                }
            }
        }));
    }

    static void share(String bootstrap, int releasePercent) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", "g", "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            while (!stopping) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    handle(record);
                    boolean fails = record.deliveryCount().get() == 1 && ThreadLocalRandom.current().nextInt(100) < releasePercent;
                    consumer.acknowledge(record, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
            }
            consumer.metrics().forEach((name, metric) -> {
                if (name.name().equals("incoming-byte-total") && !name.tags().containsKey("node-id")) {
                    System.out.println("received " + ((Double) metric.metricValue()).longValue());
                }
            });
        }
    }

    static void consume(String bootstrap) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", "ordinary", "auto.offset.reset", "earliest", "max.poll.records", 50);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            while (!stopping) {
                consumer.poll(Duration.ofSeconds(1)).forEach(KeyOrder::handle);
            }
        }
    }

    static void handle(ConsumerRecord<String, String> record) {
        long begin = micros();
        try {
            Thread.sleep(20);
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
        System.out.println("run " + begin + " " + micros() + " " + record.partition() + " " + record.offset() + " "
            + record.deliveryCount().orElse((short) 1) + " " + record.key());
    }

    static long micros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
