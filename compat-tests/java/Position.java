import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints the position at which a new consumer starts in partition 0. Arguments: bootstrap, topic, auto.offset.reset. */
public class Position {
    public static void main(String[] args) {
        Map<String, Object> properties = Map.of("bootstrap.servers", args[0], "auto.offset.reset", args[2]);
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition(args[1], 0);
            consumer.assign(List.of(partition));
            System.out.println("position " + consumer.position(partition, Duration.ofMinutes(1)));
        }
    }
}
