import com.fasterxml.jackson.databind.JsonNode;
import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.server.Server;

/** Adds Iceberg's reference REST catalog, and commits of another engine, to the reader. */
public class CatalogDriver extends ReaderDriver {
    public static void main(String[] args) throws Exception {
        new CatalogDriver().serve("java");
    }

    @Override
    void handle(String op, JsonNode request, Map<String, Object> response) throws Exception {
        switch (op) {
            case "start_catalog" -> response.put("uri", startCatalog(request.get("dir").asText()));
            case "delete" -> load(request).newDelete().deleteFromRowFilter(expression(request.get("where"))).commit();
            case "rewrite_manifests" -> load(request).rewriteManifests().clusterBy(file -> "all").commit();
            default -> super.handle(op, request, response);
        }
    }

    private static String startCatalog(String dir) throws Exception {
        var backend = new JdbcCatalog();
        backend.setConf(new Configuration());
        backend.initialize("backend", Map.of(
            "uri", "jdbc:sqlite:" + dir + "/catalog.db", "clients", "1", "warehouse", "file://" + dir,
            "jdbc.schema-version", "V1", "jdbc.strict-mode", "true"));
        var context = new ServletContextHandler();
        context.addServlet(new RESTCatalogServlet(new RESTCatalogAdapter(backend)), "/*");
        var server = new Server(new InetSocketAddress("127.0.0.1", 0));
        server.setHandler(context);
        server.start();
        return "http://127.0.0.1:" + server.getURI().getPort();
    }
}
