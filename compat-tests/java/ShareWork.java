import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of a share group that works like many do: it prints each record with its delivery count, and says what its value asks for. "release" and "reject" are
 * answered so each time, "twice" is released once, and "slow" is renewed once. All else is accepted.
 *
 * <p>Arguments: bootstrap, group, topic, the number of deliveries to wait for, then properties as name=value. After those it polls for three more
 * seconds, so that a delivery too many shows. It gives up after a minute without records.
 */
public class ShareWork {
    public static void main(String[] args) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", args[0]);
        properties.put("group.id", args[1]);
        properties.put("share.acknowledgement.mode", "explicit");
        for (int i = 4; i < args.length; i++) {
            String[] pair = args[i].split("=", 2);
            properties.put(pair[0], pair[1]);
        }
        boolean explicit = properties.get("share.acknowledgement.mode").equals("explicit");
        int missing = Integer.parseInt(args[3]);
        try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error != null) {
                    System.out.println("error " + error);
                }
            });
            consumer.subscribe(List.of(args[2]));
            Map<String, Integer> renewed = new HashMap<>();
            long last = System.currentTimeMillis();
            while (System.currentTimeMillis() - last < (missing > 0 ? 60_000 : 3_000)) {
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(200))) {
                    last = System.currentTimeMillis();
                    missing--;
                    int count = r.deliveryCount().get();
                    AcknowledgeType type = switch (r.value()) {
                        case "release" -> AcknowledgeType.RELEASE;
                        case "reject" -> AcknowledgeType.REJECT;
                        case "twice" -> count == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                        case "slow" -> renewed.merge(r.value(), 1, Integer::sum) == 1 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                        default -> AcknowledgeType.ACCEPT;
                    };
                    System.out.println(r.partition() + "/" + r.offset() + " " + r.value() + " " + count + " " + (explicit ? type : "-"));
                    if (explicit) {
                        consumer.acknowledge(r, type);
                    }
                }
            }
            consumer.commitSync().forEach((at, error) -> error.ifPresent(e -> System.out.println("error " + at + " " + e)));
        }
        System.out.println("closed");
    }
}
