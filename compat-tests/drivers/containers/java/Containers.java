import java.util.Arrays;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each of Java's modules: ../README.md. */
public class Containers {
    public static void main(String[] args) throws Exception {
        DockerImageName image = DockerImageName.parse(args[0]);
        DockerImageName apache = image.asCompatibleSubstituteFor("apache/kafka");
        DockerImageName confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        for (String mode : Arrays.copyOfRange(args, 1, args.length)) {
            switch (mode) {
                case "apache" -> {
                    var kafka = new org.testcontainers.kafka.KafkaContainer(apache);
                    start(mode, kafka, kafka::getBootstrapServers);
                }
                case "confluent" -> {
                    var kafka = new ConfluentKafkaContainer(confluent);
                    start(mode, kafka, kafka::getBootstrapServers);
                }
                case "old-zookeeper" -> {
                    var kafka = new org.testcontainers.containers.KafkaContainer(confluent);
                    start(mode, kafka, kafka::getBootstrapServers);
                }
                case "old-kraft" -> {
                    var kafka = new org.testcontainers.containers.KafkaContainer(confluent).withKraft();
                    start(mode, kafka, kafka::getBootstrapServers);
                }
                default -> throw new IllegalArgumentException(mode);
            }
        }
        System.in.read();
        started.forEach(GenericContainer::stop);
        System.exit(0); // the library's threads stay
    }

    private static final java.util.List<GenericContainer<?>> started = new java.util.ArrayList<>();

    private static void start(String mode, GenericContainer<?> kafka, java.util.function.Supplier<String> address) {
        kafka.start();
        started.add(kafka);
        System.out.println(mode + " " + kafka.getContainerId() + " " + address.get().replace("PLAINTEXT://", ""));
    }
}
