import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetOutOfRangeException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs Kafka's producer and consumer for delivery_java_test.go. Arguments: bootstrap, local port. Each connection starts with a request:
 *
 * <p>"produce TOPIC", then lines of KEY:VALUE and an empty line. The response has a line for each record.
 *
 * <p>"consume TOPIC GROUP earliest|latest MAX_POLL_RECORDS TIMEOUT_MS" starts a member. It reports each poll, which ends with "polled", and
 * commits after the reply "continue" or "leave". If the connection breaks, it neither commits nor leaves the group, as after a crash.
 */
public class Delivery {
    public static void main(String[] args) throws IOException {
        Map<String, Object> properties = Map.of("bootstrap.servers", args[0]);
        KafkaProducer<String, String> producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer());
        ServerSocket server = new ServerSocket(Integer.parseInt(args[1]), 100, InetAddress.getByName("127.0.0.1"));
        while (true) {
            Socket socket = server.accept();
            new Thread(() -> serve(socket, args[0], producer)).start();
        }
    }

    static void serve(Socket socket, String bootstrap, KafkaProducer<String, String> producer) {
        try (socket; PrintWriter out = new PrintWriter(socket.getOutputStream())) {
            BufferedReader in = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            String[] request = String.valueOf(in.readLine()).split(" ");
            if (request[0].equals("produce")) {
                produce(producer, request[1], in, out);
            } else if (request[0].equals("consume")) {
                new Member(bootstrap, request, out).run(in);
            }
        } catch (IOException | InterruptedException e) {
            System.err.println(e);
        }
    }

    static void produce(KafkaProducer<String, String> producer, String topic, BufferedReader in, PrintWriter out)
            throws IOException, InterruptedException {
        List<Future<RecordMetadata>> results = new ArrayList<>();
        for (String line = in.readLine(); line != null && !line.isEmpty(); line = in.readLine()) {
            String[] parts = line.split(":", 2);
            results.add(producer.send(new ProducerRecord<>(topic, parts[0], parts[1])));
        }
        for (Future<RecordMetadata> result : results) {
            try {
                out.println("acknowledged " + result.get().partition() + " " + result.get().offset());
            } catch (ExecutionException e) {
                out.println((e.getCause() instanceof RetriableException ? "retriable " : "permanent ") + e.getCause());
            }
        }
    }

    static class Member implements ConsumerRebalanceListener {
        final KafkaConsumer<String, String> consumer;
        final PrintWriter out;
        final boolean fromLatest;
        boolean confirmed = true; // the application has processed everything before the positions
        boolean uncommitted;

        Member(String bootstrap, String[] request, PrintWriter out) {
            Map<String, Object> properties = Map.of("bootstrap.servers", bootstrap, "group.id", request[2], "enable.auto.commit", false,
                    "auto.offset.reset", "none", "max.poll.records", request[4], "session.timeout.ms", request[5], "max.poll.interval.ms", request[5]);
            this.consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
            this.out = out;
            this.fromLatest = request[3].equals("latest");
            consumer.subscribe(List.of(request[1]), this);
        }

        void run(BufferedReader in) throws IOException {
            try {
                for (String reply = "continue"; reply.equals("continue"); ) {
                    poll();
                    out.println("polled");
                    out.flush();
                    if ((reply = in.readLine()) == null) {
                        return;
                    }
                    confirmed = true;
                    commit();
                }
                consumer.close();
                out.println("left");
            } catch (RuntimeException e) {
                out.println("failed " + e);
            } finally {
                confirmed = false;
                consumer.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.REMAIN_IN_GROUP).withTimeout(Duration.ZERO));
            }
        }

        void poll() {
            try {
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(500))) {
                    out.println("record " + r.partition() + " " + r.offset() + " " + r.value());
                    confirmed = false;
                }
            } catch (OffsetOutOfRangeException e) {
                confirmed = false;
                consumer.seekToBeginning(e.partitions());
                e.offsetOutOfRangePartitions().forEach((p, from) -> out.println("skipped " + p.partition() + " " + from + " " + consumer.position(p)));
            }
            uncommitted |= !confirmed;
        }

        void commit() {
            try {
                if (confirmed && uncommitted) {
                    consumer.commitSync();
                    uncommitted = false;
                }
            } catch (RebalanceInProgressException e) {
                // The commit is repeated after the next poll.
            }
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            var committed = consumer.committed(new HashSet<>(partitions));
            for (TopicPartition p : partitions) {
                if (committed.get(p) != null) {
                    consumer.seek(p, committed.get(p));
                    continue;
                }
                uncommitted = true;
                if (fromLatest) {
                    consumer.seekToEnd(List.of(p));
                } else {
                    consumer.seekToBeginning(List.of(p));
                }
            }
            partitions.forEach(p -> out.println("assigned " + p.partition() + " " + consumer.position(p)));
            commit();
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            commit();
            onPartitionsLost(partitions);
        }

        @Override
        public void onPartitionsLost(Collection<TopicPartition> partitions) {
            partitions.forEach(p -> out.println("revoked " + p.partition() + " -1"));
        }
    }
}
