import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;

/** Makes Java's properties of those by which librdkafka logs in. */
final class Login {
    private static final String MODULES = "org.apache.kafka.common.security.";

    private Login() {
    }

    static Map<String, String> properties(Map<String, String> given) throws Exception {
        Map<String, String> p = new HashMap<>();
        String protocol = given.getOrDefault("security.protocol", "plaintext").toUpperCase(Locale.ROOT);
        p.put("security.protocol", protocol);
        if (protocol.endsWith("SSL")) {
            p.put("ssl.truststore.type", "PEM");
            p.put("ssl.truststore.certificates", file(given.get("ssl.ca.location")));
            if (given.containsKey("ssl.certificate.location")) {
                p.put("ssl.keystore.type", "PEM");
                p.put("ssl.keystore.certificate.chain", file(given.get("ssl.certificate.location")));
                p.put("ssl.keystore.key", file(given.get("ssl.key.location")));
            }
        }
        if ("OAUTHBEARER".equals(given.get("sasl.mechanism"))) {
            String url = given.get("sasl.oauthbearer.token.endpoint.url");
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            p.put("sasl.oauthbearer.token.endpoint.url", url);
            p.put("sasl.login.callback.handler.class", MODULES + "oauthbearer.OAuthBearerLoginCallbackHandler");
        }
        if (protocol.startsWith("SASL")) {
            p.put("sasl.mechanism", given.get("sasl.mechanism"));
            p.put("sasl.jaas.config", jaas(given));
        }
        return p;
    }

    private static String jaas(Map<String, String> given) {
        String mechanism = given.get("sasl.mechanism");
        String module;
        if (mechanism.equals("PLAIN")) {
            module = "plain.PlainLoginModule";
        } else if (mechanism.startsWith("SCRAM-")) {
            module = "scram.ScramLoginModule";
        } else if (mechanism.equals("OAUTHBEARER") && Login.class.getResource("/com/fasterxml/jackson/databind/ObjectMapper.class") != null) {
            return MODULES + "oauthbearer.OAuthBearerLoginModule required clientId=" + quoted(given.get("sasl.oauthbearer.client.id"))
                + " clientSecret=" + quoted(given.get("sasl.oauthbearer.client.secret")) + ";";
        } else {
            throw new Unsupported("the driver does not log in by " + mechanism);
        }
        return MODULES + module + " required username=" + quoted(given.get("sasl.username"))
            + " password=" + quoted(given.get("sasl.password"))
            + (given.containsKey("tokenauth") ? " tokenauth=\"true\";" : ";");
    }

    private static String quoted(String text) {
        return '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"';
    }

    private static String file(String path) throws Exception {
        return new String(Files.readAllBytes(Paths.get(path)), StandardCharsets.UTF_8);
    }
}
