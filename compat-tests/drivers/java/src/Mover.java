import java.io.IOException;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.errors.TimeoutException;

/**
 * Reads transfer orders as a member of a group and writes the two movements of each in one transaction with the offset of the
 * order. Writes down how each ended.
 */
final class Mover {
    private final Driver driver;
    private final String name;
    private final String transactionalId;
    private final String group;
    private final String input;
    private final String topic;
    private final int partitions;
    private final long timeoutMs;
    private final long sessionMs;
    private final PrintWriter out;
    private final Thread thread;
    private volatile boolean ending;
    private int tries;

    Mover(Driver driver, Request r) throws IOException {
        this.driver = driver;
        name = r.text("name");
        transactionalId = r.text("transactional_id");
        group = r.text("group");
        input = r.text("input");
        topic = r.text("topic");
        partitions = (int) r.number("partitions");
        timeoutMs = r.number("timeout_ms");
        sessionMs = r.number("session_timeout_ms");
        out = new PrintWriter(r.text("path"), "UTF-8");
        thread = new Thread(this::run, "mover");
        thread.setDaemon(true);
        thread.start();
    }

    /** Begins anew with new clients after an error that these can't get over. One whose successor has begun ends. */
    private void run() {
        while (!ending) {
            try {
                session();
            } catch (ProducerFencedException e) {
                return;
            } catch (RuntimeException e) {
                e.printStackTrace();
                note("again " + e);
            }
        }
        note("stopped");
    }

    private void note(String line) {
        out.println(line.replace('\n', ' '));
        out.flush();
    }

    private void session() {
        Properties p = driver.properties();
        p.put("client.id", name);
        // A producer that is fenced while it adds partitions never ends the request for offsets that waits behind it. Its group waits as long.
        p.put("max.block.ms", "15000");
        KafkaProducer<byte[], byte[]> producer = Transactions.open(p, transactionalId, timeoutMs);
        Map<String, String> more = new HashMap<>();
        more.put("client.id", name);
        more.put("group.id", group);
        more.put("isolation.level", "read_committed");
        more.put("max.poll.records", "1");
        more.put("session.timeout.ms", "" + sessionMs);
        more.put("heartbeat.interval.ms", "" + sessionMs / 3);
        more.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer.RangeAssignor");
        try (KafkaConsumer<byte[], byte[]> consumer = driver.consumer(more)) {
            consumer.subscribe(Collections.singletonList(input));
            carryOut(producer, consumer);
        } finally {
            Transactions.end(producer);
        }
    }

    private void carryOut(KafkaProducer<byte[], byte[]> producer, KafkaConsumer<byte[], byte[]> consumer) {
        try {
            while (!ending) {
                for (ConsumerRecord<byte[], byte[]> order : Calls.poll(consumer, 100)) {
                    if (!move(producer, consumer, order)) {
                        rewind(consumer);
                    }
                }
            }
        } catch (ProducerFencedException e) {
            note("fenced " + e); // here, for closing the consumer may take long
            throw e;
        }
    }

    /** Says whether the order is done. What fails is aborted; what can't be aborted either is thrown. */
    private boolean move(KafkaProducer<byte[], byte[]> producer, KafkaConsumer<byte[], byte[]> consumer,
        ConsumerRecord<byte[], byte[]> order) {
        String[] words = new String(order.value(), StandardCharsets.UTF_8).split(" ");
        String about = words[0] + " " + ++tries;
        try {
            producer.beginTransaction();
            int amount = Integer.parseInt(words[3]);
            producer.send(movement(words[0], Integer.parseInt(words[1]), -amount));
            producer.send(movement(words[0], Integer.parseInt(words[2]), amount));
            Calls.sendOffsets(producer, Collections.singletonMap(
                new TopicPartition(order.topic(), order.partition()), new OffsetAndMetadata(order.offset() + 1)), consumer, group);
            repeatedOnTimeout(producer::commitTransaction);
        } catch (ProducerFencedException e) {
            note("unknown " + about + " " + e);
            throw e;
        } catch (KafkaException e) {
            try {
                repeatedOnTimeout(producer::abortTransaction);
            } catch (RuntimeException second) {
                note("unknown " + about + " " + e + ", then " + second);
                throw second;
            }
            note("aborted " + about + " " + e);
            return false;
        }
        note("committed " + about);
        return true;
    }

    /** As the library's documentation asks: a commit or abort that timed out, as in a paused process, is made again. */
    private static void repeatedOnTimeout(Runnable end) {
        try {
            end.run();
        } catch (TimeoutException e) {
            end.run();
        }
    }

    private ProducerRecord<byte[], byte[]> movement(String order, int account, int change) {
        return new ProducerRecord<>(topic, account % partitions, ("" + account).getBytes(StandardCharsets.UTF_8),
            (order + " " + name + " " + tries + " " + change).getBytes(StandardCharsets.UTF_8));
    }

    /** Goes back to what is committed: the order that was aborted comes again. */
    private static void rewind(KafkaConsumer<byte[], byte[]> consumer) {
        for (TopicPartition p : consumer.assignment()) {
            OffsetAndMetadata committed = Calls.committed(consumer, p);
            if (committed == null) {
                consumer.seekToBeginning(Collections.singletonList(p));
            } else {
                consumer.seek(p, committed.offset());
            }
        }
    }

    void stop() throws InterruptedException {
        ending = true;
        thread.join();
        out.close();
    }
}
