import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RecordDeserializationException;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Runs producers and consumers of numbers until the process is killed. Arguments: bootstrap, the CA's PEM file, and any number of
 * ROLE,NAME,PASSWORD,TOPIC. NAME is the client id, the user and the group. The roles are listed in run.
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
                case "hang" -> hang(p, topic);
                case "drive" -> drive(p, topic);
                case "stream" -> {
                    p.put("group.instance.id", "pod-0");
                    stream(p, topic);
                }
                case "deploy" -> stream(p, topic);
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
        try (KafkaConsumer<Long, Long> consumer = consumer(p)) {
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

    private static KafkaConsumer<Long, Long> consumer(Properties p) {
        p.put("group.id", p.get("client.id"));
        p.put("auto.offset.reset", "earliest");
        return new KafkaConsumer<>(p, new LongDeserializer(), new LongDeserializer());
    }

    /** A static member that blocks forever on a record that it cannot deserialize. It times out instead of leaving. */
    private static void hang(Properties p, String topic) throws InterruptedException {
        p.put("group.instance.id", "pod-0");
        p.put("max.poll.interval.ms", 2 * MAX_POLL_INTERVAL_MS);
        p.put("session.timeout.ms", MAX_POLL_INTERVAL_MS);
        KafkaConsumer<Long, Long> consumer = consumer(p);
        consumer.subscribe(List.of(topic));
        while (true) {
            try {
                consumer.poll(Duration.ofSeconds(1));
            } catch (RecordDeserializationException e) {
                try {
                    consumer.commitSync();
                    Thread.sleep(Long.MAX_VALUE);
                } catch (KafkaException retried) {
                    retried.printStackTrace();
                }
            }
        }
    }

    /** As Spark's driver: it joins, pauses its partition and looks up the end, up to which other clients would read. */
    private static void drive(Properties p, String topic) throws InterruptedException {
        p.put("enable.auto.commit", "false");
        KafkaConsumer<Long, Long> driver = consumer(p);
        driver.subscribe(List.of(topic));
        while (true) {
            driver.poll(Duration.ofMillis(100));
            driver.pause(driver.assignment());
            driver.endOffsets(List.of(new TopicPartition(topic, 0)));
            Thread.sleep(2_000);
        }
    }

    /** Runs a stateless topology until it fails, or for some seconds, and starts it again. Kafka Streams does not leave its group when it stops. */
    private static void stream(Properties p, String topic) throws InterruptedException {
        p.put("application.id", p.get("client.id"));
        p.put("state.dir", Path.of(p.getProperty("ssl.truststore.location")).resolveSibling(topic).toString());
        p.put("commit.interval.ms", 1_000);
        p.put("session.timeout.ms", MAX_POLL_INTERVAL_MS);
        while (true) {
            StreamsBuilder builder = new StreamsBuilder();
            builder.stream(topic, Consumed.with(Serdes.Long(), Serdes.Long())).foreach((key, value) -> { });
            try (KafkaStreams streams = new KafkaStreams(builder.build(), p)) {
                streams.start();
                while (streams.state() != KafkaStreams.State.RUNNING && streams.state() != KafkaStreams.State.ERROR) {
                    Thread.sleep(100);
                }
                Thread.sleep(3_000);
            }
            Thread.sleep(MAX_POLL_INTERVAL_MS + 1_000);
        }
    }
}
