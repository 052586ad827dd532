// Package tracing sends spans to an OTLP endpoint over HTTP, as OpenTelemetry's exporters do, and is set by the same variables of the environment
// (settings.go). It is small because it has one job: OpenTelemetry's own SDK would add 8 MB to the binary, and gRPC.
//
// Nobody waits for the endpoint. Exporter.Add puts spans into a queue; if that is full, or the endpoint does not take them, they are dropped and
// counted. Package telemetry makes the spans from the times of requests. encode.go has the format.
package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// Span is a part of the way of a request.
type Span struct {
	Trace      [16]byte
	ID, Parent [8]byte // Parent is zero for the span that has no other around it
	Name       string
	Server     bool // the whole request, as the server sees it
	Begin, End time.Time
	Attributes []Attribute
	Link       *Link // what the request carried
}

// Attribute is a name with a value: a string or an int64.
type Attribute struct {
	Name  string
	Value any
}

// Link names a span of another trace.
type Link struct {
	Trace [16]byte
	ID    [8]byte
}

const (
	queueSize = 1024 // traces that wait
	batchSize = 256  // traces in one request
	// batchTime is how long a trace waits for others.
	batchTime = time.Second
)

// Exporter sends spans.
type Exporter struct {
	s       *Settings
	client  *http.Client
	queue   chan []Span
	sent    atomic.Uint64
	dropped atomic.Uint64
	report  func(error) // of the first failure after a success
	failing bool
}

// New makes an Exporter. Run sends.
func New(s *Settings, report func(error)) *Exporter {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: s.TLS, MaxIdleConns: 1, IdleConnTimeout: time.Minute}
	return &Exporter{s: s, client: &http.Client{Transport: transport, Timeout: s.Timeout}, queue: make(chan []Span, queueSize), report: report}
}

// Add queues the spans of one trace. It never waits.
func (e *Exporter) Add(trace []Span) {
	select {
	case e.queue <- trace:
	default:
		e.dropped.Add(uint64(len(trace)))
	}
}

// Counts returns how many spans the endpoint has taken, and how many were dropped.
func (e *Exporter) Counts() (sent, dropped uint64) { return e.sent.Load(), e.dropped.Load() }

// Run sends what is queued until ctx ends.
func (e *Exporter) Run(ctx context.Context) {
	defer e.client.CloseIdleConnections()
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-e.queue:
			e.send(ctx, e.gather(ctx, first))
		}
	}
}

// gather waits a moment for more traces.
func (e *Exporter) gather(ctx context.Context, first []Span) []Span {
	spans, end := first, time.NewTimer(batchTime)
	defer end.Stop()
	for range batchSize - 1 {
		select {
		case more := <-e.queue:
			spans = append(spans, more...)
		case <-end.C:
			return spans
		case <-ctx.Done():
			return spans
		}
	}
	return spans
}

func (e *Exporter) send(ctx context.Context, spans []Span) {
	err := e.post(ctx, encode(e.s.Resource, spans))
	if err == nil {
		e.sent.Add(uint64(len(spans)))
	} else {
		e.dropped.Add(uint64(len(spans)))
		if !e.failing && ctx.Err() == nil {
			e.report(err)
		}
	}
	e.failing = err != nil
}

func (e *Exporter) post(ctx context.Context, body []byte) error {
	if e.s.Gzip {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, _ = w.Write(body) // a buffer takes everything
		_ = w.Close()
		body = b.Bytes()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.s.Endpoint, bytes.NewReader(body))
	if err != nil {
		return err
	}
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
		return fmt.Errorf("%s answers %s", e.s.Endpoint, resp.Status)
	}
	return nil
}
