package partition

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition/replication"
)

// Summary counts this node's replicas at one moment, under the names of Kafka's ReplicaManager metrics.
type Summary struct {
	Partitions int // replicas that the metadata assigns to this node
	Leaders    int // those of them that this node leads

	// These four count the partitions that this node leads. Replicas that a reassignment is adding do not count as
	// missing.
	UnderReplicated int // fewer ISR members than replicas
	UnderMinISR     int // fewer ISR members than min.insync.replicas
	AtMinISR        int // exactly min.insync.replicas
	Reassigning     int // replicas are being added or removed

	OfflineReplicas   int // replicas of this node whose directory has failed, or whose log could not be opened
	OfflinePartitions int // partitions without a leader, in the whole cluster

	// These three count the ISR changes that this node has proposed since it started.
	ISRShrinks       uint64
	ISRExpands       uint64
	FailedISRUpdates uint64

	SamplingFailures uint64 // invalid batches for topics with message.validation=sampled, since the node started
}

// isrCounters counts the controller's responses to proposals.
type isrCounters struct {
	shrinks, expands, failed atomic.Uint64
}

func (c *isrCounters) count(p *replication.Proposal, err error) {
	switch {
	case err != nil:
		c.failed.Add(1)
	default:
		if len(p.Leaves) > 0 {
			c.shrinks.Add(1)
		}
		if len(p.Joins) > 0 {
			c.expands.Add(1)
		}
	}
}

// Summary computes the counts from the metadata image. It locks no partition.
func (m *Manager) Summary() Summary {
	s := Summary{
		ISRShrinks: m.proposals.counters.shrinks.Load(), ISRExpands: m.proposals.counters.expands.Load(), FailedISRUpdates: m.proposals.counters.failed.Load(),
		SamplingFailures: m.samplingFailures.Load(),
	}
	image, topics := m.published()
	for t := range image.Topics() {
		h := topics[t.ID]
		for i, part := range t.Partitions {
			if part.Leader == controller.NoLeader {
				s.OfflinePartitions++
			}
			if !hasReplica(part, m.nodeID) {
				continue
			}
			s.Partitions++
			if h == nil || i >= len(h.partitions) || h.partitions[i] == nil || h.partitions[i].Dir().Failed() != nil {
				s.OfflineReplicas++
			} else if part.Leader == m.nodeID {
				s.addLeader(part, h.settings.rules.MinInSync)
			}
		}
	}
	return s
}

func (s *Summary) addLeader(p *controller.Partition, minInSync minisr.Setting) {
	s.Leaders++
	if len(p.Adding)+len(p.Removing) > 0 {
		s.Reassigning++
	}
	if len(p.ISR) < len(p.Replicas)-len(p.Adding) {
		s.UnderReplicated++
	}
	switch cmp.Compare(len(p.ISR), p.MinISR(minInSync)) {
	case -1:
		s.UnderMinISR++
	case 0:
		s.AtMinISR++
	}
}

// published returns the current metadata image and the matching topics.
func (m *Manager) published() (*controller.Image, map[kafkaproto.TopicID]*hostedTopic) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.image.Load(), maps.Clone(m.topics)
}

// TopicTraffic counts the traffic of a topic's partitions on this node since it started, under the names of Kafka's BrokerTopicMetrics.
// For the sizes of the logs, see Partition.Size.
type TopicTraffic struct {
	Topic string

	MessagesIn          uint64 // records that this node appended as the leader, from clients and coordinators
	BytesIn             uint64 // the bytes of their batches
	BytesRejected       uint64 // of batches that were too large
	PackingSavedBytes   uint64 // the part of BytesIn that packing has removed
	BytesOut            uint64 // to consumers
	ReplicationBytesIn  uint64 // from leaders that this node follows
	ReplicationBytesOut uint64 // to followers

	ProduceRequests       uint64 // one for each partition of a request, as are the next three
	FailedProduceRequests uint64 // those that returned an error
	FetchRequests         uint64 // completed fetches of consumers and followers
	FailedFetchRequests   uint64

	Store *StoreTraffic // nil unless the topic is tiered
}

// StoreTraffic holds a topic's tiered storage metrics.
type StoreTraffic struct {
	*remotelog.Traffic
	remotelog.Stock // totals of the partitions that this node leads
}

// storeTraffic returns the tiered storage metrics of a topic.
func storeTraffic(h *hostedTopic) *StoreTraffic {
	s := &StoreTraffic{Traffic: &h.settings.traffic.store}
	for _, p := range h.partitions {
		if p == nil {
			continue
		}
		if t := p.tiering.Load(); t != nil {
			has := t.lead.Stock()
			s.Objects, s.Bytes = s.Objects+has.Objects, s.Bytes+has.Bytes
			s.WaitingSegments, s.WaitingBytes = s.WaitingSegments+has.WaitingSegments, s.WaitingBytes+has.WaitingBytes
			s.Unavailable += has.Unavailable
			s.Failing += has.Failing
		}
	}
	return s
}

// traffic holds the counters that a topic's partitions share. They survive a change of the topic's settings. An append
// or a fetch updates them once per partition, regardless of the number of records.
type traffic struct {
	messagesIn, bytesIn, bytesRejected, bytesOut     atomic.Uint64
	replicationBytesIn, replicationBytesOut          atomic.Uint64
	packingSavedBytes                                atomic.Uint64
	produces, failedProduces, fetches, failedFetches atomic.Uint64
	store                                            remotelog.Traffic

	fullValidationUntil monotime.Atomic // see stopSampling
	sharedUntil         monotime.Atomic // see NoteShareFetch
}

// TopicTraffic returns the counters of all topics of which this node has replicas, sorted by name.
func (m *Manager) TopicTraffic() []TopicTraffic {
	_, topics := m.published()
	all := make([]TopicTraffic, 0, len(topics))
	for _, h := range topics {
		if !slices.ContainsFunc(h.partitions, func(p *Partition) bool { return p != nil }) {
			continue
		}
		c := h.settings.traffic
		all = append(all, TopicTraffic{
			Topic: h.settings.name, MessagesIn: c.messagesIn.Load(), BytesIn: c.bytesIn.Load(), BytesRejected: c.bytesRejected.Load(),
			BytesOut: c.bytesOut.Load(), ReplicationBytesIn: c.replicationBytesIn.Load(), ReplicationBytesOut: c.replicationBytesOut.Load(),
			ProduceRequests: c.produces.Load(), FailedProduceRequests: c.failedProduces.Load(),
			FetchRequests: c.fetches.Load(), FailedFetchRequests: c.failedFetches.Load(), PackingSavedBytes: c.packingSavedBytes.Load(),
		})
		if h.settings.config.Tiering.Enable {
			all[len(all)-1].Store = storeTraffic(h)
		}
	}
	slices.SortFunc(all, func(a, b TopicTraffic) int { return cmp.Compare(a.Topic, b.Topic) })
	return all
}

// TopicSaving returns the BytesIn and PackingSavedBytes of the partition's topic.
func (p *Partition) TopicSaving() (received, saved int64) {
	t := p.topic.Load().traffic
	saved = int64(t.packingSavedBytes.Load()) // first, so that it cannot exceed received
	return int64(t.bytesIn.Load()), saved
}

// appended counts an append to a leader's log.
func (t *traffic) appended(first, next kafkaproto.Offset, bytes int) {
	t.messagesIn.Add(uint64(next - first))
	t.bytesIn.Add(uint64(bytes))
}

// CountFetch counts a fetch response for this partition: its record bytes, whether it went to a follower, and whether
// it is an error. Read cannot do that, because the broker may read several times before it responds.
func (p *Partition) CountFetch(bytes int, follower, failed bool) {
	t := p.topic.Load().traffic
	t.fetches.Add(1)
	if failed {
		t.failedFetches.Add(1)
	}
	switch {
	case bytes == 0:
	case follower:
		t.replicationBytesOut.Add(uint64(bytes))
	default:
		t.bytesOut.Add(uint64(bytes))
		p.packing.addToBalance(-bytes)
	}
}
