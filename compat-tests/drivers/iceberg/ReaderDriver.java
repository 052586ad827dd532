import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.*;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.IcebergBuild;
import org.apache.iceberg.Table;
import org.apache.iceberg.catalog.Namespace;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.expressions.Expression;
import org.apache.iceberg.expressions.Expressions;
import org.apache.iceberg.rest.RESTCatalog;
import org.apache.iceberg.types.Type;
import org.apache.iceberg.util.ByteBuffers;
import org.apache.iceberg.util.DateTimeUtil;

/** Reads tables with Iceberg's Java library. ../../iceberg_model_test.go describes the notation of types and values. */
class ReaderDriver {
    private static final ObjectMapper JSON = new ObjectMapper();
    private RESTCatalog catalog;

    void serve(String client) throws IOException {
        var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        out.println(JSON.writeValueAsString(Map.of("ready", true, "client", client, "version", IcebergBuild.version())));
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            JsonNode request = JSON.readTree(line);
            var response = new HashMap<String, Object>(Map.of("id", request.get("id")));
            try {
                handle(request.get("op").asText(), request, response);
                response.put("ok", true);
            } catch (Exception e) {
                e.printStackTrace();
                response.put("error", e.toString());
            }
            out.println(JSON.writeValueAsString(response));
        }
        System.exit(0);
    }

    void handle(String op, JsonNode request, Map<String, Object> response) throws Exception {
        switch (op) {
            case "open" -> {
                var properties = new HashMap<>(Map.of("uri", request.get("uri").asText()));
                if (!request.get("user").asText().isEmpty()) {
                    properties.put("rest.auth.type", "basic");
                    properties.put("rest.auth.basic.username", request.get("user").asText());
                    properties.put("rest.auth.basic.password", request.get("password").asText());
                }
                open(properties);
            }
            case "tables" -> response.put("tables", catalog.listTables(Namespace.of("default")).stream().map(TableIdentifier::name).sorted().toList());
            case "scan" -> {
                Table table = load(request);
                response.put("types", describe(table.schema().asStruct()));
                response.put("transform", String.join(",", table.spec().fields().stream().map(f -> f.transform().toString()).toList()));
                try (var files = table.newScan().filter(expression(request.get("where"))).planFiles()) {
                    response.put("files", java.util.stream.StreamSupport.stream(files.spliterator(), false).count());
                }
                response.put("rows", render(rows(table, request)));
            }
            default -> throw new IllegalArgumentException("unknown op " + op);
        }
    }

    void open(Map<String, String> properties) {
        catalog = new RESTCatalog();
        catalog.setConf(new Configuration()); // for file:// warehouses
        catalog.initialize("streambus", properties);
    }

    Table load(JsonNode request) {
        return catalog.loadTable(TableIdentifier.of("default", request.get("table").asText()));
    }

    List<?> rows(Table table, JsonNode request) throws IOException {
        var rows = new ArrayList<Record>();
        try (var records = IcebergGenerics.read(table).where(expression(request.get("where"))).build()) {
            records.forEach(rows::add);
        }
        return rows;
    }

    static Expression expression(JsonNode where) {
        String column = where.get("column").asText();
        Object literal = untag(where.get("literal"));
        if (column.isEmpty()) return Expressions.alwaysTrue();
        if (literal == null) return Expressions.isNull(column);
        if (literal.equals(Double.NaN)) return Expressions.isNaN(column);
        return switch (where.get("op").asText()) {
            case "<" -> Expressions.and(Expressions.notNull(column), Expressions.lessThan(column, literal)); // unlike SQL, the library sorts null first
            case ">=" -> Expressions.greaterThanOrEqual(column, literal);
            default -> Expressions.equal(column, literal);
        };
    }

    static Object untag(JsonNode literal) {
        if (literal.isIntegralNumber()) return literal.asLong();
        String[] parts = literal.asText().split(":", 2);
        return switch (parts[0]) {
            case "hex" -> HexFormat.of().parseHex(parts[1]);
            case "decimal" -> new BigDecimal(parts[1]);
            case "float" -> Double.valueOf(parts[1]);
            default -> JSON.convertValue(literal, Object.class);
        };
    }

    static Object describe(Type type) {
        if (type.isPrimitiveType()) return type.toString();
        if (!type.isStructType()) return type.asNestedType().fields().stream().map(f -> describe(f.type())).toList();
        var fields = new HashMap<String, Object>();
        type.asStructType().fields().forEach(f -> fields.put(f.name(), describe(f.type())));
        return fields;
    }

    Object render(Object value) {
        if (value instanceof Record record) {
            var fields = new HashMap<String, Object>();
            record.struct().fields().forEach(f -> fields.computeIfAbsent(f.name(), name -> render(record.getField(name))));
            return fields;
        }
        if (value instanceof Map<?, ?> map) {
            var entries = new HashMap<String, Object>();
            map.forEach((k, v) -> entries.put(k.toString(), render(v)));
            return entries;
        }
        if (value instanceof List<?> list) return list.stream().map(this::render).toList();
        if (value instanceof ByteBuffer buffer) return render(ByteBuffers.toByteArray(buffer));
        if (value instanceof byte[] bytes) return "hex:" + HexFormat.of().formatHex(bytes);
        if (value instanceof BigDecimal decimal) return "decimal:" + decimal.toPlainString();
        if (value instanceof Float number) return render(number.doubleValue());
        if (value instanceof Double number && !Double.isFinite(number)) return "float:" + number;
        if (value instanceof OffsetDateTime time) return DateTimeUtil.microsFromTimestamptz(time);
        if (value instanceof LocalDateTime time) return DateTimeUtil.microsFromTimestamp(time);
        if (value instanceof LocalTime time) return DateTimeUtil.microsFromTime(time);
        if (value instanceof LocalDate date) return date.toEpochDay();
        return value;
    }
}
