// Package tracing sends spans, and the metrics that clients push, to an OTLP endpoint over HTTP, as OpenTelemetry's exporters do, and is
// configured by the same environment variables (settings.go). It is small because it has one job: OpenTelemetry's own SDK would add 8 MB to
// the binary, and gRPC.
//
// Exporting never blocks. Exporter.Add encodes spans into a queue; if that is full, or the endpoint does not take them, they are dropped
// and counted. Package telemetry makes the spans from the times of requests. encode.go has the format.
package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Span is a timed phase of a request.
type Span struct {
	Trace      [16]byte
	ID, Parent [8]byte // Parent is zero for the root span
	Name       string
	Server     bool // the whole request, as the server sees it
	Begin, End time.Time
	Attributes []Attribute
	Link       *Link // the trace context that the request carried
}

// Attribute is a name with a value.
type Attribute struct {
	name, text string
	number     int64
	isNumber   bool
}

// Text makes an attribute whose value is a string.
func Text(name, value string) Attribute { return Attribute{name: name, text: value} }

// Number makes an attribute whose value is an integer.
func Number(name string, value int) Attribute {
	return Attribute{name: name, number: int64(value), isNumber: true}
}

// Link names a span of another trace.
type Link struct {
	Trace [16]byte
	ID    [8]byte
}

const (
	queueBytes = 3 << 20   // queue capacity
	batchBytes = 512 << 10 // queue size that triggers an immediate send
	batchTime  = time.Second
)

// Exporter sends spans or metrics, depending on its Settings.
type Exporter struct {
	s       *Settings
	client  *http.Client
	full    chan struct{} // batchBytes are queued
	sent    atomic.Uint64
	dropped atomic.Uint64
	report  func(error) // of the first failure after a success
	failing bool

	mu     sync.Mutex
	queue  []byte // encoded fields of the next request
	queued int    // spans or pushes in it
}

// New makes an Exporter. Run sends.
func New(s *Settings, report func(error)) *Exporter {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: s.TLS, MaxIdleConns: 1, IdleConnTimeout: time.Minute}
	return &Exporter{s: s, client: &http.Client{Transport: transport, Timeout: s.Timeout}, full: make(chan struct{}, 1), report: report}
}

// Add queues the spans of one trace. It never waits for the endpoint, and keeps nothing of its argument.
func (e *Exporter) Add(trace []Span) {
	e.add(len(trace), func(b []byte) []byte {
		for i := range trace {
			b = trace[i].appendTo(b)
		}
		return b
	})
}

// AddMetrics is Add for a MetricsData message that a client has pushed. The attributes identify the client.
func (e *Exporter) AddMetrics(data []byte, client ...Attribute) {
	e.add(1, func(b []byte) []byte { return appendMetrics(b, data, client) })
}

func (e *Exporter) add(count int, appendTo func([]byte) []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.queue) >= queueBytes {
		e.dropped.Add(uint64(count))
		return
	}
	e.queue, e.queued = appendTo(e.queue), e.queued+count
	if len(e.queue) >= batchBytes {
		select {
		case e.full <- struct{}{}:
		default:
		}
	}
}

// Counts returns how many spans or pushes the endpoint accepted, and how many were dropped. A nil Exporter has none.
func (e *Exporter) Counts() (sent, dropped uint64) {
	if e == nil {
		return 0, 0
	}
	return e.sent.Load(), e.dropped.Load()
}

// Run sends queued data until ctx ends.
func (e *Exporter) Run(ctx context.Context) {
	defer e.client.CloseIdleConnections()
	tick := time.NewTicker(batchTime)
	defer tick.Stop()
	var fields []byte // double buffer, swapped with e.queue
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-e.full:
		}
		e.mu.Lock()
		count := e.queued
		fields, e.queue, e.queued = e.queue, fields[:0], 0
		e.mu.Unlock()
		if count > 0 && !e.send(ctx, fields, count) {
			fields = nil // the HTTP client may still be reading it
		}
	}
}

func (e *Exporter) send(ctx context.Context, fields []byte, count int) bool {
	var head []byte
	if e.s.Signal == Traces {
		head = spansPrefix(e.s.Resource, len(fields))
	}
	err := e.post(ctx, head, fields)
	if err == nil {
		e.sent.Add(uint64(count))
	} else {
		e.dropped.Add(uint64(count))
		if !e.failing && ctx.Err() == nil {
			e.report(err)
		}
	}
	e.failing = err != nil
	return err == nil
}

func (e *Exporter) post(ctx context.Context, head, body []byte) error {
	if e.s.Gzip {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, _ = w.Write(head) // writing to a buffer cannot fail
		_, _ = w.Write(body)
		_ = w.Close()
		head, body = nil, b.Bytes()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.s.Endpoint, io.MultiReader(bytes.NewReader(head), bytes.NewReader(body)))
	if err != nil {
		return err
	}
	req.ContentLength = int64(len(head) + len(body))
	for name, value := range e.s.Headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("Content-Type", "application/x-protobuf")
	if e.s.Gzip {
		req.Header.Set("Content-Encoding", "gzip")
	}
	resp, err := e.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // so that the connection can be used again
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s returned %s", e.s.Endpoint, resp.Status)
	}
	return nil
}
