import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericFixed;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;
import org.springframework.cloud.stream.schema.registry.client.ConfluentSchemaRegistryClient;

/**
 * Drives Spring Cloud Stream's client. README.md has the protocol. Spring's converters have their own wire format, so the driver writes
 * Confluent's with Apache Avro.
 */
public class Driver {
  private static final ObjectMapper JSON = new ObjectMapper();

  public static void main(String[] args) throws Exception {
    ObjectNode response = JSON.createObjectNode().put("version", System.getProperty("client.version"));
    ArrayNode results = response.putArray("results");
    for (JsonNode request : JSON.readTree(System.in)) {
      ObjectNode result = results.addObject();
      try {
        ConfluentSchemaRegistryClient client = new ConfluentSchemaRegistryClient();
        client.setEndpoint(request.get("url").asText());
        if (request.has("data")) {
          result.set("value", decode(client, request.get("data").binaryValue()));
        } else {
          result.put("data", encode(client, request));
        }
      } catch (Exception e) {
        result.put("error", e.toString());
      }
    }
    JSON.writeValue(System.out, response);
  }

  private static byte[] encode(ConfluentSchemaRegistryClient client, JsonNode request) throws Exception {
    String text = request.get("schema").asText();
    Schema schema = new Schema.Parser().parse(text);
    int id = client.register(request.get("topic").asText() + "-value", "avro", text).getId();
    JsonNode value = request.get("value");
    if (schema.isUnion()) {
      value = JSON.createObjectNode().set("string", value);
    }
    Object datum = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, value.toString()));
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    out.write(ByteBuffer.allocate(5).put((byte) 0).putInt(id).array());
    Encoder encoder = EncoderFactory.get().directBinaryEncoder(out, null);
    new GenericDatumWriter<>(schema).write(datum, encoder);
    return out.toByteArray();
  }

  private static JsonNode decode(ConfluentSchemaRegistryClient client, byte[] data) throws Exception {
    Schema schema = new Schema.Parser().parse(client.fetch(ByteBuffer.wrap(data).getInt(1)));
    Object datum = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().binaryDecoder(data, 5, data.length - 5, null));
    if (datum instanceof GenericFixed fixed) {
      return JSON.valueToTree(new String(fixed.bytes(), "UTF-8"));
    }
    return JSON.readTree(GenericData.get().toString(datum));
  }
}
