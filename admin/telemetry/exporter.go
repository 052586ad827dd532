package telemetry

import (
	"net"
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// exporterSeries serves brokers, topics and partitions under the names of kafka_exporter (danielqsj/kafka_exporter), with its labels and
// meanings. That exporter queries the whole cluster, and is scraped once. Here each series comes from one node: a partition's from its
// leader, and all others from the cluster's reporter (reporter.go). Those include the partitions without a running leader, for which
// kafka_exporter still has everything but the leader and the offsets.
type exporterSeries struct {
	node   int32
	duty   func() reportingDuty
	image  func() *controller.Image
	bounds func(kafkaproto.TopicPartition) (partition.Bounds, bool)
}

// noBounds is bounds on a node that is no broker.
func noBounds(kafkaproto.TopicPartition) (b partition.Bounds, ok bool) { return b, false }

var (
	exporterBrokers    = family{name: "kafka_brokers", kind: "gauge", help: "Brokers that serve clients."}
	exporterBroker     = family{name: "kafka_broker_info", kind: "gauge", help: "1 for each active broker.", labels: []string{"id", "address"}}
	exporterPartitions = family{name: "kafka_topic_partitions", kind: "gauge", help: "Partitions of a topic.", labels: []string{"topic"}}
)

// partitionState is a partition's metadata, and the offsets of this node's replica if it has one.
type partitionState struct {
	partition.Bounds
	topic   string
	of      *controller.Partition
	leading bool // this node serves it
}

// noSeries is the value of a metric that a partition does not have. It equals controller.NoLeader.
const noSeries = -1

// latestOffset has no series where ListOffsets fails. A new leader's lower value would look like a counter reset to rate().
func (p *partitionState) latestOffset() int64 {
	if !p.leading || p.CatchingUp {
		return noSeries
	}
	return int64(p.HighWatermark) - p.Waiting // dashboards derive lag from it
}

func (p *partitionState) earliestOffset() int64 {
	if !p.leading {
		return noSeries
	}
	return int64(p.Start)
}

// offlineOn reports whether this node remains the leader although its replica has failed, because no other replica can take over. Kafka's
// controller would leave the partition without a leader. Here only this node knows that it is offline.
func (p *partitionState) offlineOn(node int32) bool { return p.Offline && p.of.Leader == node }

// minISR is how many replicas must be in sync for writes with acks=all.
func (p *partitionState) minISR() int { return p.of.MinISR(p.MinInSync) }

// exporterRows are the metrics of a partition. summed marks those that make sense as a sum.
var exporterRows = []struct {
	family
	summed bool
	of     func(*partitionState) int64
}{
	{byPartition("kafka_topic_partition_current_offset", "High watermark of a partition."), true, (*partitionState).latestOffset},
	{byPartition("kafka_topic_partition_oldest_offset", "Log start offset of a partition."), true, (*partitionState).earliestOffset},
	{byPartition("kafka_topic_partition_leader", "Broker that leads a partition."), false,
		func(p *partitionState) int64 { return int64(p.of.Leader) }},
	{byPartition("kafka_topic_partition_leader_is_preferred", "1 if the preferred replica leads."), true,
		func(p *partitionState) int64 { return oneIf(p.of.Leader == p.of.Replicas[0]) }},
	{byPartition("kafka_topic_partition_replicas", "Replicas of a partition."), true,
		func(p *partitionState) int64 { return int64(len(p.of.Replicas)) }},
	{byPartition("kafka_topic_partition_in_sync_replica", "Number of in-sync replicas."), true,
		func(p *partitionState) int64 { return int64(len(p.of.ISR)) }},
	{byPartition("kafka_topic_partition_under_replicated_partition", "1 if the partition is under-replicated."), true,
		func(p *partitionState) int64 { return oneIf(len(p.of.ISR) < len(p.of.Replicas)) }},
}

func byPartition(name, help string) family {
	return family{name: name, kind: "gauge", help: help, labels: []string{"topic", "partition"}}
}

func oneIf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

func (*exporterSeries) families() []*family {
	all := []*family{&exporterBrokers, &exporterBroker, &exporterPartitions, &delayedRecords}
	for i := range exporterRows {
		all = append(all, &exporterRows[i].family)
	}
	return all
}

// exporterReading has the partitions that this node reports.
type exporterReading struct {
	image      *controller.Image
	cluster    bool // this node also reports brokers and topics
	partitions []partitionState
}

func (s *exporterSeries) read() reading {
	duty := s.duty()
	r := &exporterReading{image: s.image(), cluster: duty.cluster}
	r.partitions = s.states(r.image, func(p *controller.Partition) bool { return p.Leader == s.node || duty.covers(p) })
	for i := range r.partitions {
		if p := &r.partitions[i]; p.offlineOn(s.node) {
			offline := *p.of
			offline.Leader = controller.NoLeader
			offline.ISR = slices.DeleteFunc(slices.Clone(offline.ISR), func(id int32) bool { return id == s.node })
			p.of = &offline
		}
	}
	return r
}

// led returns the partitions that this node serves as their leader.
func (s *exporterSeries) led() []partitionState {
	all := s.states(s.image(), func(p *controller.Partition) bool { return p.Leader == s.node })
	return slices.DeleteFunc(all, func(p partitionState) bool { return !p.leading })
}

// hosted returns the partitions of which this node has an online replica, and the number of those that are offline on it. The image can
// still have a replica that has just been deleted, which is neither.
func (s *exporterSeries) hosted() (online []partitionState, offline int) {
	all := s.states(s.image(), func(p *controller.Partition) bool { return slices.Contains(p.Replicas, s.node) })
	for i := range all {
		if all[i].offlineOn(s.node) {
			offline++
		}
	}
	return slices.DeleteFunc(all, func(p partitionState) bool { return p.Offline || p.Bounds == partition.Bounds{} }), offline
}

// states returns the selected partitions, in the order of the image.
func (s *exporterSeries) states(image *controller.Image, selected func(*controller.Partition) bool) (all []partitionState) {
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if selected(p) {
				b, leading := s.bounds(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID})
				all = append(all, partitionState{b, t.Name, p, leading && p.Leader == s.node})
			}
		}
	}
	return all
}

func (r *exporterReading) countSeries(add func(string, int)) {
	for i := range r.partitions {
		p := &r.partitions[i]
		add(p.topic, len(exporterRows))
		if p.Delayed && (i == 0 || r.partitions[i-1].topic != p.topic) {
			add(p.topic, 1)
		}
	}
	if r.cluster {
		for t := range r.image.Topics() {
			add(t.Name, 1)
		}
	}
}

func (r *exporterReading) write(dst []byte, own *selection) []byte {
	if r.cluster {
		dst = r.writeCluster(dst, own)
	}
	if len(r.partitions) == 0 {
		return dst
	}
	dst = appendDelayed(dst, r.partitions, own)
	var labels rows
	var selected, summed []*partitionState
	for i := range r.partitions {
		if p := &r.partitions[i]; own.has(p.topic) {
			selected = append(selected, p)
			labels.add(exporterRows[0].labels, p.topic, strconv.Itoa(int(p.of.ID)))
		} else {
			summed = append(summed, p)
		}
	}
	for _, row := range exporterRows {
		dst = labels.write(dst, &row.family, func(i int) (float64, bool) {
			value := row.of(selected[i])
			return float64(value), value != noSeries
		})
		if !row.summed || len(summed) == 0 {
			continue
		}
		others := int64(0)
		for _, p := range summed {
			others += max(row.of(p), 0)
		}
		dst = row.sample(dst, others, otherTopics, "")
	}
	return dst
}

func (r *exporterReading) writeCluster(dst []byte, own *selection) []byte {
	brokers, rows := int64(0), exporterBroker.header(nil)
	for b := range r.image.Brokers() {
		if b.Active() && len(b.Listeners) > 0 {
			brokers++
			l := b.Listeners[0]
			rows = exporterBroker.sample(rows, 1, strconv.Itoa(int(b.ID)), net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))))
		}
	}
	dst = append(exporterBrokers.sample(exporterBrokers.header(dst), brokers), rows...)
	dst = exporterPartitions.header(dst)
	others := 0
	for t := range r.image.Topics() {
		if own.has(t.Name) {
			dst = exporterPartitions.sample(dst, int64(len(t.Partitions)), t.Name)
		} else {
			others += len(t.Partitions)
		}
	}
	if others > 0 {
		dst = exporterPartitions.sample(dst, int64(others), otherTopics)
	}
	return dst
}
