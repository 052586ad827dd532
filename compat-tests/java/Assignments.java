import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.api.assignor.PartitionAssignor;
import org.apache.kafka.coordinator.group.api.assignor.SubscribedTopicDescriber;
import org.apache.kafka.coordinator.group.api.assignor.SubscriptionType;
import org.apache.kafka.coordinator.group.assignor.RangeAssignor;
import org.apache.kafka.coordinator.group.assignor.SimpleAssignor;
import org.apache.kafka.coordinator.group.assignor.UniformAssignor;
import org.apache.kafka.coordinator.group.modern.Assignment;
import org.apache.kafka.coordinator.group.modern.GroupSpecImpl;
import org.apache.kafka.coordinator.group.modern.MemberSubscriptionAndAssignmentImpl;

/**
 * Answers how Kafka's own assignors assign partitions. Each line of standard input is a group (groups/assign/kafka_test.go), each line of output
 * what its members get. Where an assignor goes through a map, the map here is sorted: so the answer depends on the question alone.
 */
public final class Assignments {
    private Assignments() {
    }

    public static void main(String[] args) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            System.out.println(answer(line.split("\t", -1)));
        }
    }

    private static Uuid topic(int index) {
        return new Uuid(0, index + 1);
    }

    private static PartitionAssignor assignor(String name) {
        return switch (name) {
            case "range" -> new RangeAssignor();
            case "simple" -> new SimpleAssignor();
            default -> new UniformAssignor();
        };
    }

    /**
     * Fields are the assignor, how many partitions each topic has (and how many of them are ready, as in "6:4"), and for each member
     * "instance;topics;topic/partition,...".
     */
    private static String answer(String[] fields) {
        PartitionAssignor assignor = assignor(fields[0]);
        Map<Uuid, Integer> sizes = new HashMap<>();
        Map<Uuid, Set<Integer>> ready = new HashMap<>();
        for (String size : fields[1].split(" ")) {
            String[] parts = size.split(":");
            if (parts.length > 1) {
                ready.put(topic(sizes.size()), IntStream.range(0, Integer.parseInt(parts[1])).boxed().collect(Collectors.toSet()));
            }
            sizes.put(topic(sizes.size()), Integer.parseInt(parts[0]));
        }
        Map<String, MemberSubscriptionAndAssignmentImpl> members = new LinkedHashMap<>();
        Map<Uuid, Map<Integer, String>> owners = new HashMap<>();
        Set<Set<Uuid>> subscriptions = new LinkedHashSet<>();
        for (int i = 2; i < fields.length; i++) {
            String[] parts = fields[i].split(";", -1);
            String id = String.format("m%03d", i - 2);
            Set<Uuid> subscribed = new LinkedHashSet<>();
            for (String index : list(parts[1])) {
                subscribed.add(topic(Integer.parseInt(index)));
            }
            subscriptions.add(subscribed);
            Map<Uuid, Set<Integer>> has = new LinkedHashMap<>();
            for (String partition : list(parts[2])) {
                String[] name = partition.split("/");
                Uuid topic = topic(Integer.parseInt(name[0]));
                has.computeIfAbsent(topic, k -> new LinkedHashSet<>()).add(Integer.parseInt(name[1]));
                owners.computeIfAbsent(topic, k -> new HashMap<>()).put(Integer.parseInt(name[1]), id);
            }
            members.put(id, new MemberSubscriptionAndAssignmentImpl(Optional.empty(),
                parts[0].isEmpty() ? Optional.empty() : Optional.of(parts[0]), subscribed, new Assignment(Collections.unmodifiableMap(has))));
        }
        var type = subscriptions.size() <= 1 ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS;
        var given = assignor.assign(new GroupSpecImpl(Collections.unmodifiableMap(members), type, owners,
            ready.isEmpty() ? Optional.empty() : Optional.of(ready)), new SubscribedTopicDescriber() {
            public int numPartitions(Uuid topicId) {
                return sizes.getOrDefault(topicId, -1);
            }

            public Set<String> racksForPartition(Uuid topicId, int partition) {
                return Set.of();
            }
        }).members();
        List<String> out = new ArrayList<>();
        for (String id : members.keySet()) {
            List<String> partitions = new ArrayList<>();
            if (given.containsKey(id)) {
                new TreeMap<>(given.get(id).partitions()).forEach((topic, numbers) -> new TreeSet<>(numbers).forEach(
                    number -> partitions.add(topic.getLeastSignificantBits() - 1 + "/" + number)));
            }
            out.add(String.join(",", partitions));
        }
        return String.join(";", out);
    }

    private static String[] list(String text) {
        return text.isEmpty() ? new String[0] : text.split(",");
    }
}
