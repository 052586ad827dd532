package clustertest

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// Spans of a produce request reach an OTLP endpoint, linked to the trace that the record belongs to.
func TestTracesOfRequestsAreSent(t *testing.T) {
	bodies := make(chan []byte, 100)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		select {
		case bodies <- body:
		default:
		}
	}))
	t.Cleanup(collector.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	n := startNode(t, env.NewMem(), "trace.sample.ratio=1")
	c := client(t, n, kgo.DefaultProduceTopic("orders"))
	record := kgo.StringRecord("v")
	record.Headers = []kgo.RecordHeader{{Key: "traceparent", Value: []byte("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")}}
	if err := c.ProduceSync(t.Context(), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	link := []byte{0x0a, 0xf7, 0x65, 0x19, 0x16, 0xcd, 0x43, 0xdd, 0x84, 0x48, 0xeb, 0x21, 0x1c, 0x80, 0x31, 0x9c}
	end := time.After(20 * time.Second)
	for {
		select {
		case body := <-bodies:
			if !bytes.Contains(body, link) {
				continue
			}
			for _, want := range []string{"Produce", "queue", "write", "flush", "send", "orders", "service.name"} {
				if !bytes.Contains(body, []byte(want)) {
					t.Errorf("%s is missing in what was sent", want)
				}
			}
			return
		case <-end:
			t.Fatal("no span of the produce request has come")
		}
	}
}

// An endpoint that does not respond loses spans, but does not fail requests.
func TestProduceContinuesWithoutTraceEndpoint(t *testing.T) {
	closed := httptest.NewServer(http.NotFoundHandler())
	closed.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", closed.URL)
	n := startNode(t, env.NewMem(), "trace.sample.ratio=1")
	c := client(t, n, kgo.DefaultProduceTopic("orders"))
	for range 20 {
		if err := c.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	testwait.Until(t, "a dropped span is counted", func() bool { return metricSum(t, []*Node{n}, "streambus_trace_spans_dropped_total") > 0 })
}

// sentSpan is what an OTLP endpoint gets of a span.
type sentSpan struct {
	name             string
	id, parent, link string
	begin, end       time.Duration // since 1970
}

// spansOf decodes an ExportTraceServiceRequest.
func spansOf(t *testing.T, body []byte) (spans []sentSpan) {
	t.Helper()
	each := func(message []byte, do func(n protowire.Number, value []byte, fixed uint64)) {
		for len(message) > 0 {
			n, typ, size := protowire.ConsumeTag(message)
			if size < 0 {
				t.Fatal("not a message of protobuf")
			}
			var value []byte
			var fixed uint64
			switch message = message[size:]; typ {
			case protowire.BytesType:
				value, size = protowire.ConsumeBytes(message)
			case protowire.Fixed64Type:
				fixed, size = protowire.ConsumeFixed64(message)
			default:
				size = protowire.ConsumeFieldValue(n, typ, message)
			}
			if size < 0 {
				t.Fatal("not a message of protobuf")
			}
			do(n, value, fixed)
			message = message[size:]
		}
	}
	span := func(n protowire.Number, message []byte, _ uint64) {
		if n != 2 {
			return
		}
		s := sentSpan{}
		each(message, func(n protowire.Number, value []byte, fixed uint64) {
			switch n {
			case 2:
				s.id = hex.EncodeToString(value)
			case 4:
				s.parent = hex.EncodeToString(value)
			case 5:
				s.name = string(value)
			case 7:
				s.begin = time.Duration(fixed)
			case 8:
				s.end = time.Duration(fixed)
			case 13:
				each(value, func(n protowire.Number, value []byte, _ uint64) {
					if n == 1 || n == 2 {
						s.link += hex.EncodeToString(value) + " "
					}
				})
			}
		})
		spans = append(spans, s)
	}
	each(body, func(_ protowire.Number, resource []byte, _ uint64) {
		each(resource, func(n protowire.Number, scope []byte, _ uint64) {
			if n == 2 {
				each(scope, span)
			}
		})
	})
	return spans
}

// On three nodes the stages of a produce request follow one another without a gap, and lie within the time that the client has waited. The trace is linked to the
// producer's own span.
func TestProduceStagesAddUpToClientLatency(t *testing.T) {
	bodies := make(chan []byte, 1000)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	}))
	t.Cleanup(collector.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	nodes, _, _ := startThree(t, "trace.sample.ratio=1")
	c := client(t, nodes[1], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()), kgo.DefaultProduceTopic("orders"))
	ordersOnThree(t, c, nodes)
	const requests = 20
	var waited [requests]time.Duration
	for i := range requests {
		record := kgo.StringRecord("v")
		record.Headers = []kgo.RecordHeader{{Key: "traceparent", Value: fmt.Appendf(nil, "00-0af7651916cd43dd8448eb211c80319c-%016x-01", i+1)}}
		began := time.Now()
		if err := c.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		waited[i] = time.Since(began)
	}
	whole, stages := map[string]sentSpan{}, map[string][]sentSpan{}
	for end := time.After(20 * time.Second); len(whole) < requests; {
		select {
		case body := <-bodies:
			for _, s := range spansOf(t, body) {
				if s.link != "" {
					whole[s.link] = s
				}
				stages[s.parent] = append(stages[s.parent], s)
			}
		case <-end:
			t.Fatalf("%d traces of %d have come", len(whole), requests)
		}
	}
	for i := range requests {
		s := whole[fmt.Sprintf("0af7651916cd43dd8448eb211c80319c %016x ", i+1)]
		names, at := "", s.begin
		for _, st := range stages[s.id] {
			if st.begin != at {
				t.Errorf("between the stages before %s there is a gap of %s", st.name, st.begin-at)
			}
			names, at = names+st.name+" ", st.end
		}
		if names != "queue write flush replicate send " || at != s.end || s.name != "Produce" {
			t.Errorf("%s has the stages %q, which end %s before it", s.name, names, s.end-at)
		}
		// The broker may note the end of the last stage after the client has the response.
		if all := stages[s.id]; len(all) > 0 {
			if handled := all[len(all)-1].begin - s.begin; handled <= 0 || handled > waited[i] {
				t.Errorf("the stages before the response took %v, and the client waited %v", handled, waited[i])
			}
		}
	}
}
