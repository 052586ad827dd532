package telemetry

import (
	"time"

	"github.com/streambus/streambus/admin/telemetry/history"
	"github.com/streambus/streambus/partition"
)

// Metrics of the history. Those of topics and groups are kept for each of them, and without a name for the whole node: lag is then that of the group
// that is furthest behind. Package admin/rpc has the same names.
const (
	RecordsIn   = "records.in"      // per second
	BytesIn     = "bytes.in"        // per second
	BytesOut    = "bytes.out"       // per second, to consumers
	Size        = "size"            // bytes of record batches on this node
	EndOffset   = "end"             // sum of the high watermarks of the partitions led here
	LagRecords  = "lag.records"     // of a group coordinated here
	LagSeconds  = "lag.seconds"     // of a group coordinated here
	ProduceTime = "produce.seconds" // 99th percentile of the last one or two minutes
)

// recorder makes samples for the history.
type recorder struct {
	store   *history.Store
	before  map[string]partition.TopicTraffic
	last    time.Time
	rotated time.Time // when the latency window was last rotated
	sizes   *logSizes
	bounds  *exporterSeries
	lag     *groupLag
	traffic func() []partition.TopicTraffic
}

// topicSample holds a topic's values for the history.
type topicSample struct{ recordsIn, bytesIn, bytesOut, size, end float64 }

// History returns the metrics of the last day.
func (m *Metrics) History() *history.Store { return m.history }

// Record adds a sample to the history. Call it every history.Step, from one goroutine.
func (m *Metrics) Record() {
	m.iceberg.prune()
	r, now := m.recorder, time.Now()
	m.measure(now)
	if r == nil {
		return
	}
	topics := r.topics(now)
	lag := r.lag.read().(*lagReading)
	r.store.Sample(now, func(add func(history.Key, history.Fold, float64)) {
		total := topicSample{}
		for _, t := range topics {
			total.recordsIn, total.bytesIn, total.bytesOut = total.recordsIn+t.recordsIn, total.bytesIn+t.bytesIn, total.bytesOut+t.bytesOut
			total.size, total.end = total.size+t.size, total.end+t.end
		}
		total.add("", add)
		if produce := m.latencies.byAPI[0].Load(); produce != nil {
			add(history.Key{Metric: ProduceTime}, history.Max, produce.percentile(totalTime, 0.99).Seconds())
		}
		records, behind := int64(0), time.Duration(0)
		for i := range lag.groups {
			records, behind = max(records, lag.groups[i].records), max(behind, lag.groups[i].behind)
		}
		add(history.Key{Metric: LagRecords}, history.Max, float64(records))
		add(history.Key{Metric: LagSeconds}, history.Max, behind.Seconds())
		for i := range lag.groups {
			g := &lag.groups[i]
			add(history.Key{Metric: LagRecords, Of: g.name}, history.Max, float64(g.records))
			add(history.Key{Metric: LagSeconds, Of: g.name}, history.Max, g.behind.Seconds())
		}
		for _, busy := range []bool{true, false} { // if the store cannot hold all topics, those with traffic come first
			for name, t := range topics {
				if (t.bytesIn+t.bytesOut > 0) == busy {
					t.add(name, add)
				}
			}
		}
	})
	if now.Sub(r.rotated) >= time.Minute {
		r.rotated = now
		m.latencies.rotate()
	}
}

func (t *topicSample) add(name string, add func(history.Key, history.Fold, float64)) {
	add(history.Key{Metric: BytesIn, Of: name}, history.Mean, t.bytesIn)
	add(history.Key{Metric: BytesOut, Of: name}, history.Mean, t.bytesOut)
	add(history.Key{Metric: RecordsIn, Of: name}, history.Mean, t.recordsIn)
	add(history.Key{Metric: Size, Of: name}, history.Last, t.size)
	add(history.Key{Metric: EndOffset, Of: name}, history.Last, t.end)
}

// topics returns rates since the last call, and sizes and ends.
func (r *recorder) topics(now time.Time) map[string]*topicSample {
	all, seconds := r.traffic(), now.Sub(r.last).Seconds()
	topics, before := make(map[string]*topicSample, len(all)), make(map[string]partition.TopicTraffic, len(all))
	for _, t := range all {
		s := &topicSample{}
		old := r.before[t.Topic] // counters start at zero, with the node or with the topic's first replica on it
		if old.MessagesIn > t.MessagesIn || old.BytesIn > t.BytesIn || old.BytesOut > t.BytesOut {
			old = partition.TopicTraffic{} // the topic was created again
		}
		if seconds > 0 {
			s.recordsIn = float64(t.MessagesIn-old.MessagesIn) / seconds
			s.bytesIn, s.bytesOut = float64(t.BytesIn-old.BytesIn)/seconds, float64(t.BytesOut-old.BytesOut)/seconds
		}
		topics[t.Topic], before[t.Topic] = s, t
	}
	image := r.bounds.image()
	for name, t := range r.before {
		if _, exists := image.Topic(name); exists && topics[name] == nil { // its counters continue if a replica returns to this node
			before[name] = t
		}
	}
	r.before, r.last = before, now
	logs, _ := r.sizes.measure()
	for _, l := range logs {
		if t := topics[l.TopicName()]; t != nil {
			t.size += float64(l.bytes)
		}
	}
	for _, p := range r.bounds.led() {
		if t := topics[p.topic]; t != nil {
			t.end += float64(p.HighWatermark)
		}
	}
	return topics
}
