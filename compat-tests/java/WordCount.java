import java.util.Locale;
import java.util.Properties;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts words of ASCII letters with Kafka Streams, exactly once: BOOTSTRAP STATE_DIR PROTOCOL [KEY=VALUE]..., from the topic "lines" to the topic "counts". The protocol is
 * classic, or streams (KIP-1071): then the broker assigns the tasks.
 */
public final class WordCount {
    private static final Pattern BETWEEN_WORDS = Pattern.compile("[^A-Za-z]+");

    public static void main(String[] args) {
        Properties p = new Properties();
        p.put(StreamsConfig.APPLICATION_ID_CONFIG, "word-count");
        p.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        p.put(StreamsConfig.STATE_DIR_CONFIG, args[1]);
        p.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        p.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        p.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        p.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, args[2]);
        if (args[2].equals("classic")) {
            // A member that was killed is given up soon, and its partitions go to the one that was started after it.
            p.put(StreamsConfig.consumerPrefix("session.timeout.ms"), 2000);
            p.put(StreamsConfig.consumerPrefix("heartbeat.interval.ms"), 500);
        }
        p.put(StreamsConfig.producerPrefix("linger.ms"), 0); // 100 would be most of a transaction's time
        for (int i = 3; i < args.length; i++) {
            String[] property = args[i].split("=", 2);
            p.put(property[0], property[1]);
        }
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
            .flatMapValues(line -> BETWEEN_WORDS.splitAsStream(line).filter(word -> !word.isEmpty())
                .map(word -> word.toLowerCase(Locale.ROOT)).collect(Collectors.toList()))
            .groupBy((key, word) -> word)
            .count()
            .toStream().to("counts", Produced.with(Serdes.String(), Serdes.Long()));
        KafkaStreams streams = new KafkaStreams(builder.build(), p);
        streams.setStateListener((now, before) -> {
            System.err.println("Streams: " + now);
            if (now == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
