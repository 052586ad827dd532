package compat

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// pushingClients has the name that each of them gives its software.
var pushingClients = map[string]string{"kafka-clients-4.4.0": "apache-kafka-java", "confluent-kafka": "confluent-kafka-python", "franz-go": "kgo"}

// TestClientsPushTheirMetrics subscribes to the metrics of clients (KIP-714), and finds them on the admin listener's page and at a collector.
func TestClientsPushTheirMetrics(t *testing.T) {
	if againstKafka {
		t.Skip("Apache Kafka takes them only with a plugin")
	}
	var passedOn sync.Map // by the client's software
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		for _, software := range pushingClients {
			if r.URL.Path == "/v1/metrics" && bytes.Contains(body, []byte("org.apache.kafka.")) && bytes.Contains(body, []byte(software)) {
				passedOn.Store(software, true)
			}
		}
	}))
	t.Cleanup(collector.Close)
	b := newBroker(t)
	b.env = append(os.Environ(), "OTEL_METRICS_EXPORTER=otlp", "OTEL_EXPORTER_OTLP_ENDPOINT="+collector.URL)
	b.start()
	createTopic(t, b, "measured", 1)
	for _, subscription := range []string{"all interval.ms=200 metrics=* match=client_software_name=[^k].*", "kgo interval.ms=200 metrics=org.apache.kafka. match=client_software_name=kgo"} {
		if _, err := newCommands(t, b).run("config set client-metrics " + subscription); err != nil { // kgo does not know what * means
			t.Fatal(err)
		}
	}
	t.Run("client", func(t *testing.T) {
		for name, software := range pushingClients {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				d := startDriver(t, b, clientNamed(t, name))
				d.must("load", fields{"name": name, "topic": "measured", "partitions": 1, "rate": 20, "path": filepath.Join(t.TempDir(), "load")}, nil)
				created := regexp.MustCompile(`(?m)^org_apache_kafka_producer_connection_creation_total\{client_id="[^"]*",client_instance_id="[^"]{22}",client_software_name="` + software + `"[^}]*\} [1-9]`)
				eventually(t, "the client's metrics are on the page", func() bool { return created.MatchString(b.metricsPage()) })
				eventually(t, "they are passed on", func() bool { _, ok := passedOn.Load(software); return ok })
				d.must("load_stop", nil, nil)
				d.quit()
			})
		}
	})
	for line := range strings.Lines(b.metricsPage()) {
		if strings.HasPrefix(line, "streambus_client_metrics_errors_total") && !strings.Contains(line, "THROTTLING") {
			t.Errorf("refused: %s", line)
		}
	}
}

// openMetrics is the property that lets metricsPage read a secured node.
const openMetrics = "admin.metrics.authentication=none"

// metricsPage is what the admin listener's /metrics says.
func (b *broker) metricsPage() string {
	b.t.Helper()
	page, err := http.Get("http://" + b.admin + "/metrics")
	if err != nil {
		b.t.Fatal(err)
	}
	defer page.Body.Close()
	text, err := io.ReadAll(page.Body)
	if err != nil || page.StatusCode != http.StatusOK {
		b.t.Fatalf("/metrics: %s, %v: %.300s", page.Status, err, text)
	}
	return string(text)
}
