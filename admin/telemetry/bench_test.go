package telemetry

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// manyReplicas is a node that leads all topics of an image.
type manyReplicas struct {
	fakeReplicas
	traffic []partition.TopicTraffic
}

func (r manyReplicas) TopicTraffic() []partition.TopicTraffic { return r.traffic }
func (manyReplicas) Bounds(kafkaproto.TopicPartition) (partition.Bounds, bool) {
	return partition.Bounds{Start: 12_345, HighWatermark: 1_234_567_890}, true
}

// BenchmarkScrape is a scrape by Prometheus, which accepts gzip, of a node that leads 10,000 topics and coordinates 1,000 groups, each
// of which reads ten of them.
func BenchmarkScrape(b *testing.B) {
	const topics, groups = 10_000, 1_000
	var events []controller.Event
	r := manyReplicas{}
	calls := 0
	for i := range topics {
		id := kafkaproto.TopicID{1, byte(i >> 8), byte(i)}
		name := fmt.Sprintf("topic-with-a-usual-name-%d", i)
		events = append(events, &controller.TopicCreated{ID: id, Name: name},
			&controller.PartitionChanged{Topic: id, Partition: controller.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}, Leader: 1}})
		r.traffic = append(r.traffic, partition.TopicTraffic{Topic: name, BytesIn: uint64(i) << 20, MessagesIn: uint64(i)})
	}
	metadata, _, err := controller.NewImage().Replay(events)
	if err != nil {
		b.Fatal(err)
	}
	sample := &lag.Sample{}
	for i := range groups {
		g := lag.Group{Name: fmt.Sprintf("group-with-a-usual-name-%04d", i), Membership: diagnosis.Membership{Members: make([]diagnosis.Member, 3)}}
		for j := range 10 {
			g.Topics = append(g.Topics, lag.Topic{
				Name: r.traffic[10*i+j].Topic, Logs: make([]lag.Log, 1), Committed: 1,
				Partitions: []lag.Partition{{Committed: 1_234_567_800, End: 1_234_567_890, Records: 90, Since: 1}},
			})
		}
		sample.Groups = append(sample.Groups, g)
	}
	m := New(discard)
	m.Watch(Source{
		NodeID: 1, Replicas: r, Image: func() *controller.Image { return metadata }, Offline: func() int { return 0 }, Engine: source(b).Engine,
		Controller: source(b).Controller, Groups: source(b).Groups, Certificates: source(b).Certificates,
		Lag: func() *lag.Sample { return sample }, MostSeries: 50_000,
	})
	logs := fakeLogs(topics, &calls)
	for i := range logs {
		logs[i] = namedLog{logs[i].(fakeLog), r.traffic[i].Topic}
	}
	for _, s := range m.series {
		if sizes, ok := s.(*logSizes); ok {
			sizes.partitions, sizes.budget = func() []storedLog { return logs }, time.Minute
		}
	}
	handler, size, began := m.Handler(), 0, env.UsedCPU()
	for b.Loop() {
		p := page{header: http.Header{}}
		handler.ServeHTTP(&p, &http.Request{Method: http.MethodGet, Header: http.Header{"Accept-Encoding": {"gzip"}}})
		size = p.Len()
	}
	b.ReportMetric(float64(size), "compressed-bytes")
	b.ReportMetric(float64((env.UsedCPU()-began).Milliseconds())/float64(b.N), "CPU-ms/op")
}

type namedLog struct {
	fakeLog
	topic string
}

func (l namedLog) TopicName() string { return l.topic }
