import com.fasterxml.jackson.databind.JsonNode;
import java.time.Instant;
import java.util.*;
import org.apache.iceberg.Table;
import org.apache.iceberg.types.Types;
import org.apache.iceberg.util.DateTimeUtil;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import scala.jdk.javaapi.CollectionConverters;

/** Reads the rows with Spark SQL. */
public class SparkDriver extends ReaderDriver {
    private SparkSession spark;

    public static void main(String[] args) throws Exception {
        new SparkDriver().serve("spark");
    }

    @Override
    void open(Map<String, String> properties) {
        super.open(properties);
        spark = SparkSession.builder().master("local[1]")
            .config("spark.driver.bindAddress", "127.0.0.1")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.ui.enabled", "false")
            .config("spark.log.level", "WARN")
            .config("spark.sql.datetime.java8API.enabled", "true")
            .getOrCreate().newSession();
        spark.conf().set("spark.sql.catalog.streambus", "org.apache.iceberg.spark.SparkCatalog");
        spark.conf().set("spark.sql.catalog.streambus.type", "rest");
        spark.conf().set("spark.sql.catalog.streambus.cache-enabled", "false");
        properties.forEach((key, value) -> spark.conf().set("spark.sql.catalog.streambus." + key, value));
    }

    @Override
    List<?> rows(Table table, JsonNode request) {
        String query = "SELECT * FROM streambus.default.`" + request.get("table").asText() + "`";
        JsonNode where = request.get("where");
        String column = where.get("column").asText();
        Object literal = untag(where.get("literal"));
        if (column.isEmpty()) return collectAndCrossCheck(spark.sql(query), table);
        if (literal == null) return spark.sql(query + " WHERE " + column + " IS NULL").collectAsList();
        var type = table.schema().findType(column);
        if (type instanceof Types.DateType) literal = java.time.LocalDate.ofEpochDay((Long) literal);
        if (type.equals(Types.TimestampType.withZone())) literal = DateTimeUtil.timestamptzFromMicros((Long) literal).toInstant();
        if (type.equals(Types.TimestampType.withoutZone())) literal = DateTimeUtil.timestampFromMicros((Long) literal);
        return spark.sql(query + " WHERE " + column + where.get("op").asText() + " ?", new Object[] {literal}).collectAsList();
    }

    /** Without nested columns, Spark uses its vectorized Parquet reader. It answers simple aggregates from the manifests. */
    private List<Row> collectAndCrossCheck(Dataset<Row> all, Table table) {
        List<Row> rows = all.collectAsList();
        Dataset<Row> copy = spark.createDataFrame(rows, all.schema());
        String[] flat = table.schema().columns().stream().filter(c -> c.type().isPrimitiveType()).map(c -> c.name()).toArray(String[]::new);
        String[] aggregates = {"count(*)", "count(key)", "min(offset)", "max(offset)", "max(timestamp)"};
        for (String[] select : List.of(flat, aggregates)) {
            if (!sorted(all.selectExpr(select)).equals(sorted(copy.selectExpr(select)))) {
                throw new IllegalStateException("SELECT " + String.join(", ", select) + " disagrees with SELECT *");
            }
        }
        return rows;
    }

    private List<String> sorted(Dataset<Row> rows) {
        return rows.collectAsList().stream().map(row -> render(row).toString()).sorted().toList();
    }

    @Override
    Object render(Object value) {
        if (value instanceof Row row) {
            var fields = new HashMap<String, Object>();
            for (String field : row.schema().fieldNames()) fields.computeIfAbsent(field, name -> render(row.getAs(name)));
            return fields;
        }
        if (value instanceof scala.collection.Seq<?> list) return render(CollectionConverters.asJava(list));
        if (value instanceof scala.collection.Map<?, ?> map) return render(CollectionConverters.asJava(map));
        if (value instanceof Instant time) return DateTimeUtil.microsFromInstant(time);
        return super.render(value);
    }
}
