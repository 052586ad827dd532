package telemetry

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// image has two brokers, one of them fenced, and a topic of three partitions: one healthy, one led by a non-preferred replica, one without
// a leader.
func image(t testing.TB) *controller.Image {
	t.Helper()
	events := []controller.Event{
		&controller.BrokerRegistered{Broker: controller.Broker{ID: 1, Listeners: []controller.Listener{{Name: "PLAINTEXT", Host: "a", Port: 9092}}}},
		&controller.BrokerRegistered{Broker: controller.Broker{ID: 2, Fenced: true}},
		&controller.TopicCreated{ID: kafkaproto.TopicID{1}, Name: "orders"},
	}
	for i, leader := range []int32{1, 2, controller.NoLeader} {
		events = append(events, &controller.PartitionChanged{Topic: kafkaproto.TopicID{1}, Partition: controller.Partition{
			ID: kafkaproto.PartitionID(i), Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: leader,
		}})
	}
	img, _, err := controller.NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// expect fails the test for each line that a scrape lacks, or has though the line begins with "no ".
func expect(t *testing.T, scraped string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		unwanted, absent := strings.CutPrefix(line, "no ")
		if strings.Contains(scraped, "\n"+unwanted) == absent {
			t.Errorf("want in the scrape: %s", line)
		}
	}
}

func TestOnlyActiveControllerReportsClusterMetrics(t *testing.T) {
	for node, lines := range map[int32][]string{
		1: {
			"streambus_active_controller 1\n", "streambus_cluster_topics 1\n", "streambus_cluster_partitions 3\n",
			"streambus_cluster_offline_partitions 1\n", "streambus_cluster_preferred_replica_imbalance 2\n",
			`streambus_cluster_brokers{state="active"} 1` + "\n", `streambus_cluster_brokers{state="fenced"} 1` + "\n",
		},
		2: {"streambus_active_controller 0\n", "no streambus_cluster"},
	} {
		m, s := New(discard), source(t)
		s.NodeID = node
		m.Watch(s)
		expect(t, scrape(t, m), lines...)
	}
	m, s := New(discard), source(t)
	s.Controller = func() (int32, int32, bool) { return 1, 4, false }
	m.Watch(s)
	expect(t, scrape(t, m), "streambus_active_controller 0\n", "no streambus_cluster")
}

func TestTopicsBeyondTheLimitAreAggregatedMonotonically(t *testing.T) {
	c := &topicTraffic{}
	in := func(counts ...uint64) string {
		topics, seriesCounts := []partition.TopicTraffic(nil), map[string]int{}
		for i, n := range counts {
			topics = append(topics, partition.TopicTraffic{Topic: string(rune('a' + i)), BytesIn: n})
			seriesCounts[topics[i].Topic] = 6
		}
		var b strings.Builder
		for _, s := range c.sumOthers(topics, selectTopics(seriesCounts, func() []partition.TopicTraffic { return topics }, 12)) {
			fmt.Fprintf(&b, "%s=%d ", s.Topic, s.BytesIn)
		}
		return strings.TrimSpace(b.String())
	}
	for i, step := range []struct {
		counts []uint64
		want   string
	}{
		{[]uint64{1, 2}, "a=1 b=2"},
		{[]uint64{10, 20, 1, 2}, "a=10 b=20 (other)=3"},
		{[]uint64{10, 20, 5, 2}, "a=10 b=20 (other)=7"},
		{[]uint64{10, 20, 5, 30}, "b=20 d=30 (other)=7"}, // d has grown, a's 10 were reported before
		{[]uint64{11, 20, 6, 30}, "b=20 d=30 (other)=9"},
		{[]uint64{11, 20, 1, 30}, "b=20 d=30 (other)=10"}, // c was deleted and created again
	} {
		if got := in(step.counts...); got != step.want {
			t.Errorf("scrape %d: got %s, want %s", i, got, step.want)
		}
	}
}

type countingReplicas struct {
	fakeReplicas
	reads *int
}

func (c countingReplicas) TopicTraffic() []partition.TopicTraffic {
	*c.reads++
	return c.fakeReplicas.TopicTraffic()
}

func TestAScrapeReadsTheTrafficOfTopicsOnce(t *testing.T) {
	m, s, reads := New(discard), source(t), 0
	s.Replicas = countingReplicas{reads: &reads}
	m.Watch(s)
	if scrape(t, m); reads != 1 {
		t.Errorf("it was read %d times", reads)
	}
}

type fakeLog struct {
	id    int
	bytes int64
	calls *int
}

func (f fakeLog) ID() kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Partition: kafkaproto.PartitionID(f.id)}
}
func (fakeLog) TopicName() string   { return "orders" }
func (fakeLog) Dir() *partition.Dir { return &partition.Dir{Path: `/da"ta`} }
func (f fakeLog) Size() int64       { *f.calls++; return f.bytes }

func fakeLogs(n int, calls *int) []storedLog {
	logs := make([]storedLog, n)
	for i := range logs {
		logs[i] = fakeLog{i, int64(i + 1), calls}
	}
	return logs
}

func TestLogSizesAreMeasuredIncrementally(t *testing.T) {
	calls := 0
	logs := fakeLogs(4, &calls)
	c := &logSizes{partitions: func() []storedLog { return logs }}
	for scrape, want := range []int{1, 2, 3, 4, 4} {
		got, complete := c.measure()
		if len(got) != want || complete != (want == 4) || calls != scrape+1 {
			t.Errorf("scrape %d: %d sizes, complete %v, after asking for %d", scrape, len(got), complete, calls)
		}
	}
	expect(t, "\n"+string(c.read().write(nil, &selection{})),
		"# TYPE streambus_directory_log_bytes gauge\n"+`streambus_directory_log_bytes{directory="/da\"ta"} 10`,
		`streambus_partition_log_bytes{topic="orders",partition="3"} 4`, "no "+`streambus_partition_log_bytes{topic="(other)"`)
	expect(t, "\n"+string(c.read().write(nil, &selection{summed: map[string]bool{"orders": true}})),
		`streambus_partition_log_bytes{topic="(other)",partition=""} 10`, `no streambus_partition_log_bytes{topic="orders"`)
	logs = logs[3:]
	if got, complete := c.measure(); len(got) != 1 || !complete || len(c.known) != 1 {
		t.Errorf("after partitions have gone: %v, %v, %d kept", got, complete, len(c.known))
	}
}

func TestScrapeIsCompressedIfClientAcceptsGzip(t *testing.T) {
	m := busy(t)
	for encoding, want := range map[string]string{"": "", "gzip": "gzip", "br, gzip;q=0.5": "gzip", "gzip;q=0": "", "identity": ""} {
		r := httptest.NewRequest("GET", "/metrics", nil)
		r.Header.Set("Accept-Encoding", encoding)
		rec := httptest.NewRecorder()
		m.Handler().ServeHTTP(rec, r)
		if got := rec.Result().Header.Get("Content-Encoding"); got != want {
			t.Errorf("%q: got the encoding %q, want %q", encoding, got, want)
		}
		body := io.Reader(rec.Body)
		if want == "gzip" {
			var err error
			if body, err = gzip.NewReader(body); err != nil {
				t.Fatal(err)
			}
		}
		text, err := io.ReadAll(body)
		if err != nil {
			t.Fatal(err)
		}
		expect(t, string(text), "streambus_active_controller 1\n", `streambus_topic_bytes_in_total{topic="orders"} 2`+"\n")
	}
}
