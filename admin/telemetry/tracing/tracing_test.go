package tracing

import (
	"compress/gzip"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// collector is an endpoint on 127.0.0.1 that records the requests that it receives.
type collector struct {
	*httptest.Server
	status   int
	requests chan *http.Request
	bodies   chan []byte
}

func startCollector(t *testing.T, status int) *collector {
	c := &collector{status: status, requests: make(chan *http.Request, 16), bodies: make(chan []byte, 16)}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := io.Reader(r.Body)
		if r.Header.Get("Content-Encoding") == "gzip" {
			body, _ = gzip.NewReader(r.Body)
		}
		all, _ := io.ReadAll(body)
		c.requests <- r
		c.bodies <- all
		w.WriteHeader(c.status)
	}))
	t.Cleanup(c.Close)
	return c
}

// environment is for ReadSettings.
func environment(pairs ...string) func(string) string {
	return func(name string) string {
		for i := 0; i < len(pairs); i += 2 {
			if pairs[i] == name {
				return pairs[i+1]
			}
		}
		return ""
	}
}

func start(t *testing.T, report func(error), env ...string) *Exporter {
	t.Helper()
	s, err := ReadSettings(Traces, environment(env...), 7)
	if err != nil {
		t.Fatal(err)
	}
	e := New(s, report)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { e.Run(ctx); close(ended) }()
	t.Cleanup(func() { cancel(); <-ended })
	return e
}

// fields shows a message: numbers of fields with their values, in order.
func fields(t *testing.T, message []byte, path ...protowire.Number) (found [][]byte) {
	t.Helper()
	for len(message) > 0 {
		n, typ, size := protowire.ConsumeTag(message)
		if size < 0 {
			t.Fatal("not a message of protobuf")
		}
		message = message[size:]
		size = protowire.ConsumeFieldValue(n, typ, message)
		if size < 0 {
			t.Fatal("not a message of protobuf")
		}
		value := message[:size]
		message = message[size:]
		if n != path[0] {
			continue
		}
		if typ == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if len(path) == 1 {
			found = append(found, value)
		} else {
			found = append(found, fields(t, value, path[1:]...)...)
		}
	}
	return found
}

func TestSpansArriveAsOTLP(t *testing.T) {
	c := startCollector(t, 200)
	e := start(t, func(err error) { t.Error(err) }, "OTEL_EXPORTER_OTLP_ENDPOINT", c.URL+"/", "OTEL_EXPORTER_OTLP_HEADERS", "authorization=Basic%20abc, x=1",
		"OTEL_EXPORTER_OTLP_COMPRESSION", "gzip", "OTEL_SERVICE_NAME", "orders-cluster", "OTEL_RESOURCE_ATTRIBUTES", "region=eu")
	begin := time.Unix(1_700_000_000, 5)
	link := ParseLink("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	e.Add([]Span{
		{Trace: [16]byte{1}, ID: [8]byte{2}, Name: "Produce", Server: true, Begin: begin, End: begin.Add(time.Second), Link: link,
			Attributes: []Attribute{Text("client", strings.Repeat("c", 200)), Number("bytes", 300)}},
		{Trace: [16]byte{1}, ID: [8]byte{3}, Parent: [8]byte{2}, Name: "write", Begin: begin, End: begin},
	})
	r, body := <-c.requests, <-c.bodies
	if r.URL.Path != "/v1/traces" || r.Header.Get("Authorization") != "Basic abc" || r.Header.Get("X") != "1" || r.Header.Get("Content-Type") != "application/x-protobuf" {
		t.Errorf("%s %v", r.URL, r.Header)
	}
	var names []string
	for _, name := range fields(t, body, 1, 2, 2, 5) {
		names = append(names, string(name))
	}
	if got := strings.Join(names, " "); got != "Produce write" {
		t.Errorf("spans: %s", got)
	}
	for _, want := range []struct {
		path []protowire.Number
		hex  string
	}{
		{[]protowire.Number{1, 2, 2, 7}, "05002a36fe9c9717"}, // 1,700,000,000 s and 5 ns
		{[]protowire.Number{1, 2, 2, 13, 1}, "0af7651916cd43dd8448eb211c80319c"},
		{[]protowire.Number{1, 2, 2, 9, 2, 1}, strings.Repeat("63", 200)},
		{[]protowire.Number{1, 2, 2, 9, 2, 3}, "ac02"},
		{[]protowire.Number{1, 2, 2, 4}, "0200000000000000"},
		{[]protowire.Number{1, 1, 1, 2, 1}, hex.EncodeToString([]byte("orders-cluster"))},
	} {
		if got := fields(t, body, want.path...); len(got) == 0 || hex.EncodeToString(got[0]) != want.hex {
			t.Errorf("%v: %x, want %s", want.path, got, want.hex)
		}
	}
	testwait.NoError(t, func() error {
		if sent, dropped := e.Counts(); sent != 2 || dropped != 0 {
			return fmt.Errorf("%d spans sent and %d dropped, want 2 and 0", sent, dropped)
		}
		return nil
	})
}

func TestUndeliverableSpansAreDroppedAndCounted(t *testing.T) {
	c := startCollector(t, 503)
	reports := make(chan error, 16)
	e := start(t, func(err error) { reports <- err }, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", c.URL)
	e.Add(make([]Span, 3))
	if err := <-reports; !strings.Contains(err.Error(), "503") {
		t.Error(err)
	}
	if sent, dropped := e.Counts(); sent != 0 || dropped != 3 {
		t.Errorf("%d sent, %d dropped", sent, dropped)
	}
	s, _ := ReadSettings(Traces, environment(), 1)
	idle := New(s, nil) // nothing empties its queue
	for range queueBytes/(2*len(new(Span).appendTo(nil))) + 1 + 5 {
		idle.Add(make([]Span, 2))
	}
	if _, dropped := idle.Counts(); dropped != 10 {
		t.Errorf("a full queue has dropped %d spans", dropped)
	}
}

func TestSettingsAreOpenTelemetrysOwn(t *testing.T) {
	s, err := ReadSettings(Traces, environment(), 1)
	if err != nil || s.Endpoint != "http://localhost:4318/v1/traces" || s.Timeout != 10*time.Second {
		t.Errorf("without any: %+v, %v", s, err)
	}
	for _, bad := range [][2]string{
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4318"}, {"OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"}, {"OTEL_EXPORTER_OTLP_TIMEOUT", "soon"},
		{"OTEL_EXPORTER_OTLP_HEADERS", "secret"}, {"OTEL_RESOURCE_ATTRIBUTES", "region"}, {"OTEL_EXPORTER_OTLP_CERTIFICATE", "/absent.pem"},
	} {
		if _, err := ReadSettings(Traces, environment(bad[0], bad[1]), 1); err == nil || !strings.Contains(err.Error(), bad[0]) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s=%s: %v", bad[0], bad[1], err)
		}
	}
}

func TestOnlyATraceparentIsALink(t *testing.T) {
	for text, want := range map[string]bool{
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01": true,
		"00-00000000000000000000000000000000-b7ad6b7169203331-01": false,
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331":    false,
		"00-0af7651916cd43dd8448eb211c80319x-b7ad6b7169203331-01": false,
		"": false,
	} {
		if got := ParseLink(text) != nil; got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func TestMetricsAreForwardedWithClientAttributes(t *testing.T) {
	c := startCollector(t, 200)
	s, err := ReadSettings(Metrics, environment("OTEL_EXPORTER_OTLP_ENDPOINT", c.URL), 1)
	if err != nil {
		t.Fatal(err)
	}
	e := New(s, func(err error) { t.Error(err) })
	for _, client := range []string{"a", "b"} {
		e.AddMetrics(field(nil, 1, text(nil, 2, "of "+client)), Text("client_id", client))
	}
	go e.Run(t.Context())
	r, body := <-c.requests, <-c.bodies
	if got := fmt.Sprintf("%s %q %q", r.URL.Path, fields(t, body, 1, 2), fields(t, body, 1, 1, 1, 2, 1)); got != `/v1/metrics ["of a" "of b"] ["a" "b"]` {
		t.Error(got)
	}
}
