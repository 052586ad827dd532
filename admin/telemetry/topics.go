package telemetry

import (
	"sync"

	"github.com/streambus/streambus/partition"
)

// topicTraffic serves the traffic of each topic.
type topicTraffic struct {
	traffic func() []partition.TopicTraffic

	mu    sync.Mutex
	other monotonicTotal // of the topics without series of their own, while there are such
}

var topicRows = []struct {
	family
	of func(*partition.TopicTraffic) *uint64
}{
	{byTopic("streambus_topic_records_in_total", "Records appended to partitions led by this node."),
		func(t *partition.TopicTraffic) *uint64 { return &t.MessagesIn }},
	{byTopic("streambus_topic_bytes_in_total", "Bytes of record batches produced to this node, as received."),
		func(t *partition.TopicTraffic) *uint64 { return &t.BytesIn }},
	{byTopic("streambus_topic_bytes_out_total", "Bytes of record batches sent to consumers."),
		func(t *partition.TopicTraffic) *uint64 { return &t.BytesOut }},
	{byTopic("streambus_topic_bytes_rejected_total", "Bytes of record batches rejected as too large."),
		func(t *partition.TopicTraffic) *uint64 { return &t.BytesRejected }},
	{byTopic("streambus_topic_packing_saved_bytes_total", "Bytes of produced record batches that packing has saved on each replica."),
		func(t *partition.TopicTraffic) *uint64 { return &t.PackingSavedBytes }},
	{byTopic("streambus_topic_replication_bytes_in_total", "Bytes of record batches that this node has fetched from leaders."),
		func(t *partition.TopicTraffic) *uint64 { return &t.ReplicationBytesIn }},
	{byTopic("streambus_topic_replication_bytes_out_total", "Bytes sent to followers."),
		func(t *partition.TopicTraffic) *uint64 { return &t.ReplicationBytesOut }},
}

func byTopic(name, help string) family {
	return family{name: name, kind: "counter", help: help, labels: []string{"topic"}}
}

func (*topicTraffic) families() (all []*family) {
	for i := range topicRows {
		all = append(all, &topicRows[i].family)
	}
	return append(all, &waitingBytes, &unavailableTiered, &failingTiered)
}

func (c *topicTraffic) read() reading { return trafficReading{c, c.traffic()} }

type trafficReading struct {
	of  *topicTraffic
	all []partition.TopicTraffic
}

func (t trafficReading) countSeries(add func(string, int)) {
	for i := range t.all {
		add(t.all[i].Topic, len(topicRows))
	}
}

func (t trafficReading) write(dst []byte, own *selection) []byte {
	topics, labels := t.of.sumOthers(t.all, own), rows{}
	for i := range topics {
		labels.add(topicRows[0].labels, topics[i].Topic)
	}
	for _, r := range topicRows {
		dst = labels.write(dst, &r.family, func(i int) (float64, bool) { return float64(*r.of(&topics[i])), true })
	}
	return appendTierGauges(dst, t.all)
}

// sumOthers returns the selected topics, and the sum of the others.
func (c *topicTraffic) sumOthers(all []partition.TopicTraffic, own *selection) []partition.TopicTraffic {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(own.summed) == 0 {
		c.other = monotonicTotal{exists: c.other.exists}
		return all
	}
	selected := make([]partition.TopicTraffic, 0, len(all))
	for _, t := range all {
		if own.has(t.Topic) {
			selected = append(selected, t)
		}
	}
	c.other.add(all, func(topic string) bool { return !own.has(topic) })
	return append(selected, c.other.traffic(otherTopics))
}
