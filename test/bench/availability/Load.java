import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs a producer and a consumer with default timeouts. The arguments are the bootstrap servers, the number of partitions, and the
 * milliseconds between the records of a partition. The input line "TOPIC GROUP" starts new clients, and any line stops the previous ones.
 * Each output line is "EVENT TOPIC PARTITION VALUE", where EVENT is "written", "read" or "committed".
 */
public class Load {
    private static final PrintStream EVENTS = System.out;
    private static final long COMMIT_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(200);

    private final String topic;
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;
    private final ScheduledExecutorService threads = Executors.newScheduledThreadPool(2);
    private long sequence;
    private boolean committing;
    private long nextCommit = System.nanoTime();

    public static void main(String[] args) throws Exception {
        System.setOut(System.err); // for the clients' logs
        var commands = new BufferedReader(new InputStreamReader(System.in));
        Load load = null;
        for (String command; (command = commands.readLine()) != null; ) {
            if (load != null) {
                load.stop();
                load = null;
            }
            String[] fields = command.split(" ");
            if (fields.length == 2) {
                load = new Load(args[0], fields[0], fields[1]);
                load.start(Integer.parseInt(args[1]), Long.parseLong(args[2]));
            }
        }
        System.exit(0);
    }

    Load(String bootstrap, String topic, String group) {
        this.topic = topic;
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap, "acks", "all", "enable.idempotence", "true"),
            new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", bootstrap, "group.id", group, "enable.auto.commit", "false", "auto.offset.reset", "earliest"),
            new StringDeserializer(), new StringDeserializer());
    }

    void start(int partitions, long intervalMillis) {
        threads.execute(this::consume);
        threads.scheduleWithFixedDelay(() -> produce(partitions), 0, intervalMillis, TimeUnit.MILLISECONDS);
    }

    void stop() {
        threads.shutdown();
        consumer.wakeup();
        producer.close(Duration.ZERO);
    }

    private void produce(int partitions) {
        for (int p = 0; p < partitions; p++) {
            int partition = p;
            String value = topic + "/" + partition + "/" + sequence++;
            try {
                producer.send(new ProducerRecord<>(topic, partition, null, value), (metadata, error) -> {
                    if (error == null) {
                        report("written", partition, value);
                    } else {
                        logFailure("send", error);
                    }
                });
            } catch (KafkaException e) {
                logFailure("send", e);
            }
        }
    }

    private void consume() {
        consumer.subscribe(List.of(topic));
        while (!threads.isShutdown()) {
            try {
                consumer.poll(Duration.ofMillis(100)).forEach(r -> report("read", r.partition(), r.value()));
                if (!committing && System.nanoTime() - nextCommit >= 0) {
                    commit();
                }
            } catch (WakeupException e) {
                break;
            } catch (KafkaException e) {
                logFailure("poll", e);
            }
        }
        consumer.close(CloseOptions.timeout(Duration.ZERO));
    }

    /**
     * Commits without blocking the fetches. After a commitSync has timed out on a silent broker, the consumer may have no fetch in flight
     * there. It then picks that broker as the least loaded one for its Metadata request, and waits for a second request timeout.
     * That chance of 30 s would hide any difference between the systems.
     */
    private void commit() {
        consumer.commitAsync((offsets, error) -> {
            committing = false;
            nextCommit = System.nanoTime() + COMMIT_INTERVAL_NANOS;
            if (error != null) {
                logFailure("commit", error);
            } else if (!offsets.isEmpty()) {
                report("committed", 0, "-");
            }
        });
        committing = true;
    }

    private void report(String event, int partition, String value) {
        EVENTS.println(event + " " + topic + " " + partition + " " + value);
    }

    private void logFailure(String operation, Exception e) {
        if (!threads.isShutdown()) {
            System.err.println(operation + " failed on " + topic + ": " + e);
        }
    }
}
