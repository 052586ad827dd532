package telemetry

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/kafkaproto"
)

// This file serves the metrics that clients push (KIP-714). Their names, their labels and their number are up to the clients, so the names are
// made valid, the labels are escaped, and there are limits.

// extent is the number and size of series in a scrape.
type extent struct{ series, bytes int }

func (e extent) plus(other extent) extent {
	return extent{e.series + other.series, e.bytes + other.bytes}
}
func (e extent) minus(other extent) extent {
	return extent{e.series - other.series, e.bytes - other.bytes}
}
func (e extent) fits(limit extent) bool { return e.series <= limit.series && e.bytes <= limit.bytes }

var (
	// maxPerClient is for one client. Series beyond it are left out.
	maxPerClient = extent{2_000, 1 << 20}
	// maxForAllClients is the total limit. An admitted client keeps its series until they expire.
	maxForAllClients = extent{20_000, 16 << 20}
)

// maxLabels is how many labels a series can have. Further ones are left out.
const maxLabels = 32

// clientMetrics holds the latest push of each client.
type clientMetrics struct {
	now     func() time.Time
	dropped prometheus.Counter
	errors  *prometheus.CounterVec

	mu      sync.Mutex
	clients map[string]*clientPage // by instance id
	extent  extent
}

// clientPage has the series of one client.
type clientPage struct {
	expires time.Time
	samples []clientSample
	extent  extent
	dropped int // series over the limit
}

// clientSample is a series with its value.
type clientSample struct {
	name    string
	labels  string // in the exposition format
	counter bool
	value   float64
}

func (s *clientSample) extent() extent { return extent{1, len(s.name) + len(s.labels)} }

func newClientMetrics(r *prometheus.Registry) *clientMetrics {
	c := &clientMetrics{
		now: time.Now, clients: map[string]*clientPage{},
		dropped: counter(r, "streambus_client_metrics_dropped_total", "Client metric series dropped because of the series limit."),
		errors:  counters(r, "streambus_client_metrics_errors_total", "Rejected client telemetry requests, by Kafka error name.", "error"),
	}
	gauge := func(name, help string, read func() int) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.expire()
			return float64(read())
		}))
	}
	gauge("streambus_client_metrics_clients", "Clients whose metrics this node exposes.", func() int { return len(c.clients) })
	gauge("streambus_client_metrics_series", "Client metric series exposed.", func() int { return c.extent.series })
	return c
}

func (c *clientMetrics) rejected(code int16) {
	c.errors.WithLabelValues(kafkaproto.ErrorForCode(code).Name).Inc()
}

// push replaces the metrics of a client.
func (c *clientMetrics) push(e broker.ClientMetricsEvent) error {
	c.mu.Lock()
	last := c.clients[e.Instance]
	c.mu.Unlock()
	page, err := readPage(e, last)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(e.Instance)
	if !c.extent.plus(page.extent).fits(maxForAllClients) {
		c.expire()
	}
	page.truncate(maxForAllClients.minus(c.extent))
	c.dropped.Add(float64(page.dropped))
	if len(page.samples) > 0 {
		page.expires = c.now().Add(e.Expiry)
		c.clients[e.Instance] = page
		c.extent = c.extent.plus(page.extent)
	}
	return nil
}

func (c *clientMetrics) remove(instance string) {
	if page, ok := c.clients[instance]; ok {
		c.extent = c.extent.minus(page.extent)
		delete(c.clients, instance)
	}
}

// expire removes the clients that have not pushed within their expiry time.
func (c *clientMetrics) expire() {
	now := c.now()
	for instance, page := range c.clients {
		if now.After(page.expires) {
			c.remove(instance)
		}
	}
}

// readPage converts a client's push to series. Counters from its previous push are retained, because some clients omit unchanged ones.
func readPage(e broker.ClientMetricsEvent, last *clientPage) (*clientPage, error) {
	page, seen := &clientPage{}, map[string]bool{}
	add := func(s clientSample) {
		if key := s.name + s.labels; !seen[key] {
			seen[key] = true
			page.samples = append(page.samples, s)
			page.extent = page.extent.plus(s.extent())
			page.truncate(maxPerClient)
		}
	}
	err := eachPoint(e.OTLP, func(p point) error {
		if page.dropped > 0 { // it is full
			page.dropped++
			return nil
		}
		labels, err := labelsOf(e, p)
		add(clientSample{name: clientMetricName(string(p.name)), labels: labels, counter: p.counter, value: p.value})
		return err
	})
	if last != nil && page.dropped == 0 {
		for _, s := range last.samples {
			if s.counter {
				add(s)
			}
		}
	}
	return page, err
}

// truncate drops trailing series until the rest fit the limit.
func (p *clientPage) truncate(limit extent) {
	for n := len(p.samples); n > 0 && !p.extent.fits(limit); n-- {
		p.extent = p.extent.minus(p.samples[n-1].extent())
		p.samples = p.samples[:n-1]
		p.dropped++
	}
}

// labelsOf formats the labels of a series: the client's identity, the resource attributes and the data point attributes.
func labelsOf(e broker.ClientMetricsEvent, p point) (string, error) {
	var names []string
	text := []byte{'{'}
	add := func(name, value string) {
		if name = safeName(name); name == "" || len(names) == maxLabels || slices.Contains(names, name) {
			return
		}
		if names = append(names, name); len(names) > 1 {
			text = append(text, ',')
		}
		text = append(append(text, name...), `="`...)
		text = append(append(text, labelEscaper.Replace(strings.ToValidUTF8(value, "?"))...), '"')
	}
	add("client_id", e.ClientID)
	add("client_instance_id", e.Instance)
	add("client_software_name", e.Software)
	if err := eachAttribute(p.resource, attributesOfResource, add); err != nil {
		return "", err
	}
	err := eachAttribute(p.data, attributesOfPoint, add)
	return string(append(text, '}')), err
}

// safeName makes a name valid for Prometheus.
func safeName(name string) string {
	name = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, name)
	return strings.TrimLeft(name, "_0123456789")
}

// clientMetricName is org_apache_kafka_... for the metrics that Kafka defines. Others get a prefix, so that none can pass for the node's own.
func clientMetricName(name string) string {
	if name = safeName(name); strings.HasPrefix(name, "org_apache_kafka_") {
		return name
	}
	return "client_" + name
}

// families implements series. The names are up to the clients.
func (*clientMetrics) families() []*family { return nil }

func (c *clientMetrics) read() reading { return clientsReading{c} }

type clientsReading struct{ *clientMetrics }

func (c clientsReading) countSeries(add func(string, int)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	add("", c.extent.series)
}

func (c clientsReading) write(dst []byte, _ *selection) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire()
	byName := map[string][]*clientSample{}
	for _, instance := range slices.Sorted(maps.Keys(c.clients)) {
		samples := c.clients[instance].samples
		for i := range samples {
			byName[samples[i].name] = append(byName[samples[i].name], &samples[i])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		dst = append(append(append(append(append(dst, "# TYPE "...), name...), ' '), kindOf(byName[name])...), '\n')
		for _, s := range byName[name] {
			dst = append(append(append(dst, s.name...), s.labels...), ' ')
			dst = append(strconv.AppendFloat(dst, s.value, 'g', -1, 64), '\n')
		}
	}
	return dst
}

// kindOf is the type of a metric. Clients can disagree about it.
func kindOf(samples []*clientSample) string {
	for _, s := range samples {
		if s.counter != samples[0].counter {
			return "untyped"
		}
	}
	if samples[0].counter {
		return "counter"
	}
	return "gauge"
}
