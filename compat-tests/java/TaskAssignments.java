import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import org.apache.kafka.coordinator.group.api.streams.assignor.TopologyDescriber;
import org.apache.kafka.coordinator.group.streams.assignor.AssignmentConfigsImpl;
import org.apache.kafka.coordinator.group.streams.assignor.GroupSpecImpl;
import org.apache.kafka.coordinator.group.streams.assignor.MemberMetadataAndStateImpl;
import org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor;

/**
 * Answers how Kafka's own assignor gives tasks to the members of streams groups. Each line of standard input is a group (groups/assign/sticky_test.go),
 * each line of output what its members get.
 *
 * The assignor goes through hash maps of members and processes. Their ids here are single characters without gaps, so that their order is that of the maps.
 */
public final class TaskAssignments {
    private TaskAssignments() {
    }

    public static void main(String[] args) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            System.out.println(answer(line.split("\t", -1)));
        }
    }

    private static String id(int index) {
        return String.valueOf((char) (0x4000 + index));
    }

    /** Fields are the number of standbys, how many tasks each subtopology has ("3s" if it has state), and each member. */
    private static String answer(String[] fields) {
        List<String> subtopologies = new ArrayList<>();
        Map<String, String> sizes = new HashMap<>();
        for (String size : fields[1].split(" ")) {
            String name = String.valueOf((char) ('a' + subtopologies.size()));
            subtopologies.add(name);
            sizes.put(name, size);
        }
        var processes = new TreeSet<Integer>();
        for (int i = 2; i < fields.length; i++) {
            processes.add(Integer.parseInt(fields[i].split(";")[0]));
        }
        Map<String, MemberMetadataAndStateImpl> members = new LinkedHashMap<>();
        for (int i = 2; i < fields.length; i++) {
            String[] parts = fields[i].split(";", -1);
            Map<String, Map<Integer, Long>> offsets = new HashMap<>();
            for (String task : list(parts[3])) {
                String[] offset = task.substring(1).split("=");
                offsets.computeIfAbsent(task.substring(0, 1), k -> new HashMap<>()).put(Integer.parseInt(offset[0]), Long.parseLong(offset[1]));
            }
            members.put(id(i - 2), new MemberMetadataAndStateImpl(Optional.empty(), Optional.empty(), id(processes.headSet(Integer.parseInt(parts[0])).size()), Map.of(),
                tasks(parts[1]), tasks(parts[2]), Map.of(), offsets, Map.of()));
        }
        var configs = new AssignmentConfigsImpl(Integer.parseInt(fields[0]), List.of());
        var given = new StickyTaskAssignor().assign(new GroupSpecImpl(members, configs), new TopologyDescriber() {
            public List<String> subtopologies() {
                return subtopologies;
            }

            public int maxNumInputPartitions(String name) {
                return Integer.parseInt(sizes.get(name).replace("s", ""));
            }

            public boolean isStateful(String name) {
                return sizes.get(name).endsWith("s");
            }
        }).members();
        List<String> out = new ArrayList<>();
        for (String id : members.keySet()) {
            out.add(text(given.get(id).activeTasks()) + "/" + text(given.get(id).standbyTasks()));
        }
        return String.join(";", out);
    }

    private static Map<String, Set<Integer>> tasks(String text) {
        Map<String, Set<Integer>> out = new HashMap<>();
        for (String task : list(text)) {
            out.computeIfAbsent(task.substring(0, 1), k -> new HashSet<>()).add(Integer.parseInt(task.substring(1)));
        }
        return out;
    }

    private static String text(Map<String, Set<Integer>> tasks) {
        List<String> out = new ArrayList<>();
        new TreeMap<>(tasks).forEach((name, numbers) -> new TreeSet<>(numbers).forEach(number -> out.add(name + number)));
        return String.join(",", out);
    }

    private static String[] list(String text) {
        return text.isEmpty() ? new String[0] : text.split(",");
    }
}
