package telemetry

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Handler serves GET /metrics.
func (m *Metrics) Handler() http.Handler {
	own := prometheus.NewRegistry()
	own.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	processes := promhttp.HandlerFor(own, promhttp.HandlerOpts{ErrorLog: m.errors(), DisableCompression: true})
	registry := promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{ErrorLog: m.errors(), DisableCompression: true})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", "Accept-Encoding")
		if acceptsGzip(r) {
			w.Header().Set("Content-Encoding", "gzip")
			out, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the page is large, and its lines are alike
			defer out.Close()
			w = gzipResponse{w, out}
		}
		plain := r.Clone(r.Context())
		plain.Header.Del("Accept") // the series are text, so the rest must be
		if r.URL != nil && (r.URL.Query().Has("names") || r.URL.Query().Has("role")) {
			m.serveMBeans(w, plain, processes)
			return
		}
		registry.ServeHTTP(w, plain)
		m.writeSeries(w)
	})
}

// writeSeries writes the metrics of topics, partitions, groups and clients.
func (m *Metrics) writeSeries(w http.ResponseWriter) {
	readings, seriesCounts := make([]reading, len(m.series)), map[string]int{"": fixedSeries}
	for i, s := range m.series {
		readings[i] = s.read()
		readings[i].countSeries(func(topic string, n int) { seriesCounts[topic] += n })
	}
	own := selectTopics(seriesCounts, m.traffic, m.source.MostSeries)
	text := summedTopics.sample(summedTopics.header(nil), int64(len(own.summed)))
	for _, r := range readings {
		if text = r.write(text, own); len(text) > 0 {
			if _, err := w.Write(text); err != nil {
				return
			}
		}
		text = text[:0]
	}
}

// fixedSeries is about how many series there are that don't depend on topics, groups and clients.
const fixedSeries = 1000

var summedTopics = family{
	name: "streambus_metrics_summed_topics", kind: "gauge", help: "Topics whose series are aggregated because of metrics.series.max.",
}

// Page returns the body of Handler's response.
func (m *Metrics) Page() []byte {
	p := page{header: http.Header{}}
	m.Handler().ServeHTTP(&p, &http.Request{Method: http.MethodGet, Header: http.Header{}})
	return p.Bytes()
}

// page is an http.ResponseWriter that keeps the body.
type page struct {
	bytes.Buffer
	header http.Header
}

func (p *page) Header() http.Header { return p.header }
func (p *page) WriteHeader(int)     {}

// gzipResponse compresses a response body.
type gzipResponse struct {
	http.ResponseWriter
	body *gzip.Writer
}

// Write implements http.ResponseWriter.
func (g gzipResponse) Write(b []byte) (int, error) { return g.body.Write(b) }

func acceptsGzip(r *http.Request) bool {
	for encoding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, quality, _ := strings.Cut(strings.ReplaceAll(encoding, " ", ""), ";")
		if name == "gzip" {
			return quality == "" || strings.Trim(quality, "q=0.") != ""
		}
	}
	return false
}
