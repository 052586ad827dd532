package telemetry

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/streambus/streambus/broker"
)

// message encodes a protobuf message from pairs of field number and value.
func message(fields ...any) []byte {
	var m []byte
	for i := 0; i < len(fields); i += 2 {
		number := protowire.Number(fields[i].(int))
		switch v := fields[i+1].(type) {
		case string:
			m = protowire.AppendString(protowire.AppendTag(m, number, protowire.BytesType), v)
		case []byte:
			m = protowire.AppendBytes(protowire.AppendTag(m, number, protowire.BytesType), v)
		case float64:
			m = protowire.AppendFixed64(protowire.AppendTag(m, number, protowire.Fixed64Type), math.Float64bits(v))
		case int64:
			m = protowire.AppendFixed64(protowire.AppendTag(m, number, protowire.Fixed64Type), uint64(v))
		case int:
			m = protowire.AppendVarint(protowire.AppendTag(m, number, protowire.VarintType), uint64(v))
		}
	}
	return m
}

func attribute(name, value string) []byte { return message(1, name, 2, message(1, value)) }

// metricsData encodes a client's push: a resource with one attribute, and metrics.
func metricsData(metrics ...[]byte) []byte {
	scope := message(1, message(1, "a scope"))
	for _, m := range metrics {
		scope = append(scope, message(2, m)...)
	}
	return message(1, message(1, message(1, attribute("client.rack", "r1")), 2, scope))
}

func gauge(name string, points ...[]byte) []byte {
	var all []byte
	for _, p := range points {
		all = append(all, message(1, p)...)
	}
	return message(1, name, 5, all)
}

// clientEvent is a push of client c with the instance id i1.
func clientEvent(data []byte) broker.ClientMetricsEvent {
	return broker.ClientMetricsEvent{Instance: "i1", ClientID: "c", Software: "librdkafka", Expiry: time.Minute, OTLP: data}
}

func TestMetricsOfClientsAreServedInTheirOwnNames(t *testing.T) {
	m := New(discard)
	m.Watch(source(t))
	push := m.BrokerEvents().ClientMetrics
	who := `client_id="c",client_instance_id="i1",client_software_name="librdkafka",client_rack="r1"`
	data := metricsData(
		gauge("org.apache.kafka.producer.node.request.latency.avg", message(4, 1.5, 7, attribute("node_id", "1")), message(4, 2.5, 7, attribute("node_id", "2"))),
		gauge("org.apache.kafka.producer.latency", message(4, math.NaN())), // without samples
		message(1, "org.apache.kafka.producer.connection.creation.total", 7, message(1, message(6, int64(-7)), 2, 2, 3, 1)),
		message(1, "org.apache.kafka.delta", 7, message(1, message(4, 3.0), 2, 1, 3, 1)),
		message(1, "org.apache.kafka.histogram", 9, message(1, message(4, 3.0))),
		gauge("go.goroutines", message(4, 9.0, 7, attribute("client_id", "forged"), 7, attribute("__name__", "up"), 7, attribute("9", "dropped"))),
	)
	if err := push(clientEvent(data)); err != nil {
		t.Fatal(err)
	}
	expect(t, scrape(t, m),
		"# TYPE org_apache_kafka_producer_node_request_latency_avg gauge",
		"org_apache_kafka_producer_node_request_latency_avg{"+who+`,node_id="1"} 1.5`,
		"org_apache_kafka_producer_node_request_latency_avg{"+who+`,node_id="2"} 2.5`,
		"# TYPE org_apache_kafka_producer_connection_creation_total counter",
		"org_apache_kafka_producer_connection_creation_total{"+who+`} -7`,
		"client_go_goroutines{"+who+`,name__="up"} 9`,
		"streambus_client_metrics_clients 1", "streambus_client_metrics_series 4", "streambus_client_metrics_dropped_total 0",
		"no org_apache_kafka_producer_latency", "no org_apache_kafka_delta", "no org_apache_kafka_histogram",
	)
	if err := push(clientEvent(metricsData(gauge("org.apache.kafka.next", message(4, 1.0))))); err != nil {
		t.Fatal(err)
	}
	expect(t, scrape(t, m), "org_apache_kafka_next{"+who+"} 1", "org_apache_kafka_producer_connection_creation_total{"+who+"} -7",
		"no org_apache_kafka_producer_node_request_latency_avg", "no client_go_goroutines")
}

func TestLabelsOfClientsCannotBreakThePage(t *testing.T) {
	m := New(discard)
	m.Watch(source(t))
	e := clientEvent(metricsData(gauge("a\nup 1\n{", message(4, 1.0, 7, attribute("x} 1\nup", "a\"} 1\nup{b=\"\\\xff")))))
	e.ClientID = "\"}\nup 0\n"
	if err := m.BrokerEvents().ClientMetrics(e); err != nil {
		t.Fatal(err)
	}
	expect(t, scrape(t, m),
		`client_a_up_1__{client_id="\"}\nup 0\n",client_instance_id="i1",client_software_name="librdkafka",client_rack="r1",x__1_up="a\"} 1\nup{b=\"\\?"} 1`)
}

func TestClientMetricsAreLimitedAndExpire(t *testing.T) {
	m := New(discard)
	m.Watch(source(t))
	now := time.Unix(1_700_000_000, 0)
	m.clients.now = func() time.Time { return now }
	push := func(instance int, series int, label string) {
		t.Helper()
		points := make([][]byte, series)
		for i := range points {
			points[i] = message(4, 1.0, 7, attribute("n", fmt.Sprint(i, label)))
		}
		e := clientEvent(metricsData(gauge("org.apache.kafka.x", points...)))
		e.Instance = fmt.Sprint(instance)
		if err := m.BrokerEvents().ClientMetrics(e); err != nil {
			t.Fatal(err)
		}
	}
	push(1, maxPerClient.series+5, "")
	expect(t, scrape(t, m), "streambus_client_metrics_series 2000", "streambus_client_metrics_dropped_total 5")
	push(1, 20, strings.Repeat("x", 100_000))
	expect(t, scrape(t, m), "streambus_client_metrics_series 10", "streambus_client_metrics_dropped_total 15")
	for i := range 11 {
		push(i, maxPerClient.series, "")
	}
	expect(t, scrape(t, m), "streambus_client_metrics_series 20000", "streambus_client_metrics_clients 10", "streambus_client_metrics_dropped_total 2015")
	now = now.Add(2 * time.Minute)
	push(11, 1, "") // expired clients free capacity
	expect(t, scrape(t, m), "streambus_client_metrics_series 1", "streambus_client_metrics_clients 1", "streambus_client_metrics_dropped_total 2015")
	now = now.Add(2 * time.Minute)
	expect(t, scrape(t, m), "streambus_client_metrics_clients 0", "no org_apache_kafka_x")
}

func TestMalformedClientMetricsAreRejected(t *testing.T) {
	push := New(discard).BrokerEvents().ClientMetrics
	good := metricsData(gauge("org.apache.kafka.x", message(4, 1.0, 7, attribute("a", "b"))))
	if err := push(clientEvent(good)); err != nil {
		t.Fatal(err)
	}
	for n := 1; n < len(good); n++ {
		if push(clientEvent(good[:n])) == nil {
			t.Errorf("the first %d of %d bytes were taken", n, len(good))
		}
	}
}

func FuzzClientMetrics(f *testing.F) {
	f.Add(metricsData(gauge("org.apache.kafka.x", message(4, 1.0, 7, attribute("a", "b")))))
	f.Add(message(1, message(2, message(2, message(1, "a", 7, message(1, message(6, int64(1)), 3, 1))))))
	m := New(discard)
	f.Fuzz(func(t *testing.T, data []byte) {
		if m.clients.push(clientEvent(data)) != nil {
			return
		}
		for line := range strings.Lines(string(m.clients.read().write(nil, &selection{}))) {
			if !strings.HasPrefix(line, "# TYPE ") && !sampleLine.MatchString(line) {
				t.Fatalf("this line is not valid: %q", line)
			}
		}
	})
}

var sampleLine = regexp.MustCompile(`^[a-zA-Z]\w*\{([a-zA-Z]\w*="([^"\\\n]|\\["\\n])*",?)+\} \S+\n$`)
