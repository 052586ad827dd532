import com.fasterxml.jackson.databind.ObjectMapper;
import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.storage.Converter;

/**
 * Stands in for Confluent's AvroConverter, which is not on Maven Central. Apicurio's AvroData converts schemas and values; this class only
 * registers the schema and writes Confluent's wire format.
 */
public class AvroConverter implements Converter {
    private final AvroData avroData = new AvroData(100);
    private final ObjectMapper json = new ObjectMapper();
    private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private final Map<String, Integer> ids = new HashMap<>();
    private String registry;
    private String suffix;

    @Override
    public void configure(Map<String, ?> configs, boolean isKey) {
        registry = (String) configs.get("schema.registry.url");
        suffix = isKey ? "-key" : "-value";
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        if (value == null) {
            return null;
        }
        GenericRecord record = (GenericRecord) avroData.fromConnectData(schema, value);
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        try (DataOutputStream out = new DataOutputStream(bytes)) {
            out.writeByte(0);
            out.writeInt(register(topic + suffix, record.getSchema().toString()));
            new GenericDatumWriter<>(record.getSchema()).write(record, EncoderFactory.get().directBinaryEncoder(out, null));
        } catch (IOException | InterruptedException e) {
            throw new DataException(e);
        }
        return bytes.toByteArray();
    }

    private int register(String subject, String schema) throws IOException, InterruptedException {
        if (!ids.containsKey(subject + schema)) {
            HttpRequest request = HttpRequest.newBuilder(URI.create(registry + "/subjects/" + subject + "/versions"))
                    .header("Content-Type", "application/json")
                    .POST(HttpRequest.BodyPublishers.ofString(json.writeValueAsString(Map.of("schema", schema))))
                    .build();
            HttpResponse<String> response = http.send(request, HttpResponse.BodyHandlers.ofString());
            if (response.statusCode() != 200) {
                throw new IOException("the registry rejected a schema of " + subject + ": " + response.body());
            }
            ids.put(subject + schema, json.readTree(response.body()).get("id").asInt());
        }
        return ids.get(subject + schema);
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        throw new UnsupportedOperationException("only source connectors use this converter");
    }
}
