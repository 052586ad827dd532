import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RecordDeserializationException;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

/**
 * Runs producers and consumers of numbers until the process is killed. Arguments: bootstrap, the CA's PEM file, and any number of
 * ROLE,NAME,PASSWORD,TOPIC. NAME is the client id, the user and the group. ROLE is produce, consume or block.
 */
public class Applications {
    private static final int MAX_POLL_INTERVAL_MS = 10_000;

    public static void main(String[] args) {
        for (String application : List.of(args).subList(2, args.length)) {
            String[] fields = application.split(",");
            Properties p = new Properties();
            p.put("bootstrap.servers", args[0]);
            p.put("client.id", fields[1]);
            p.put("security.protocol", "SASL_SSL");
            p.put("ssl.truststore.type", "PEM");
            p.put("ssl.truststore.location", args[1]);
            p.put("sasl.mechanism", "SCRAM-SHA-512");
            p.put("sasl.jaas.config", String.format(
                "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";", fields[1], fields[2]));
            new Thread(() -> run(fields[0], p, fields[3]), application).start();
        }
    }

    private static void run(String role, Properties p, String topic) {
        try {
            switch (role) {
                case "produce" -> produce(p, topic);
                case "consume" -> consume(p, topic, 0);
                case "block" -> {
                    p.put("max.poll.interval.ms", MAX_POLL_INTERVAL_MS);
                    consume(p, topic, MAX_POLL_INTERVAL_MS + 3_000);
                }
                default -> throw new IllegalArgumentException("unknown role " + role);
            }
        } catch (InterruptedException | RuntimeException e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    /** Sends a record every second, and ignores the result. */
    private static void produce(Properties p, String topic) throws InterruptedException {
        try (KafkaProducer<Long, Long> producer = new KafkaProducer<>(p, new LongSerializer(), new LongSerializer())) {
            for (long n = 0; ; n++) {
                producer.send(new ProducerRecord<>(topic, n));
                Thread.sleep(1_000);
            }
        }
    }

    /** Commits automatically, takes handlerMs for each batch, and retries a record that it cannot deserialize forever. */
    private static void consume(Properties p, String topic, int handlerMs) throws InterruptedException {
        p.put("group.id", p.get("client.id"));
        p.put("auto.offset.reset", "earliest");
        try (KafkaConsumer<Long, Long> consumer = new KafkaConsumer<>(p, new LongDeserializer(), new LongDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                try {
                    if (!consumer.poll(Duration.ofSeconds(1)).isEmpty()) {
                        Thread.sleep(handlerMs);
                    }
                } catch (RecordDeserializationException e) {
                    Thread.sleep(1_000);
                }
            }
        }
    }
}
