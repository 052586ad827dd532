package lag

import (
	"context"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// These limit the reads of a sample. The remaining lookups wait for a later one.
const (
	maxLookups = partition.MaxLookups
	// maxOptionalLookups keeps the consumers of a large cluster from causing a read with each commit.
	maxOptionalLookups = 1000
)

// query is the request to the leader of one partition, for all groups.
type query struct {
	log *Log
	// lookups has the groups' partitions by the offset to look up.
	lookups map[kafkaproto.Offset][]*Partition
	// clients are the keys of the members of watched.
	clients []int64
	watched []*Partition

	lookAheads lookAheads

	offsets []kafkaproto.Offset // the keys of lookups, in the order of the request
}

// queries has a query for each partition of the sample's topics.
type queries map[kafkaproto.TopicID][]query

type lookup struct {
	query *query
	of    *Partition
	from  kafkaproto.Offset
}

// planQueries must run while the logs still have the values of the last sample.
func planQueries(sample *Sample) queries {
	all := make(queries, len(sample.logs))
	for id, logs := range sample.logs {
		all[id] = make([]query, len(logs))
		for i := range logs {
			all[id][i].log = &logs[i]
		}
	}
	var ofMembers, ofOthers, optional []lookup
	now := monotime.Of(sample.At)
	for i := range sample.Groups {
		g := &sample.Groups[i]
		urgent := &ofOthers
		if len(g.Members) > 0 {
			urgent = &ofMembers
		}
		keys := make([]int64, len(g.Members))
		for j := range keys {
			keys[j] = g.Members[j].Key()
		}
		for j := range g.Topics {
			t := &g.Topics[j]
			ofTopic := all[t.ID]
			planLookAheads(g, t, ofTopic)
			for k := range t.Partitions {
				p := &t.Partitions[k]
				q := &ofTopic[p.ID]
				switch from, isUrgent := p.Prepare(now, q.log, g.Objective); {
				case isUrgent:
					*urgent = append(*urgent, lookup{q, p, from})
				case from >= 0:
					optional = append(optional, lookup{q, p, from})
				}
				p.Fetch = kafkaproto.NoOffset
				if p.Member != 0 && !g.Share && p.Committed < q.log.End && q.log.End > 0 {
					q.clients = append(q.clients, keys[p.Member-1])
					q.watched = append(q.watched, p)
				}
			}
		}
	}
	addLookups(slices.Concat(ofMembers, ofOthers), maxLookups-maxOptionalLookups)
	addLookups(optional, maxOptionalLookups)
	return all
}

// addLookups adds up to limit reads. Groups at the same offset share one.
func addLookups(lookups []lookup, limit int) {
	for _, l := range lookups {
		q := l.query
		if q.lookups[l.from] == nil {
			if limit == 0 {
				continue
			}
			limit--
			q.offsets = append(q.offsets, l.from)
		}
		if q.lookups == nil {
			q.lookups = map[kafkaproto.Offset][]*Partition{}
		}
		q.lookups[l.from] = append(q.lookups[l.from], l.of)
	}
}

// apply stores a leader's response. described is false if it has only the end offset.
func (q *query) apply(now monotime.Instant, end kafkaproto.Offset, b *partition.Unread, described bool) {
	q.log.Observe(now, end)
	q.log.Described = described
	if !described {
		return
	}
	q.log.UnreadBounds = b.Bounds
	for i, p := range q.watched {
		p.Fetch = b.Fetches[i]
	}
	for i, found := range b.Lookups {
		for _, p := range q.lookups[q.offsets[i]] {
			p.SetLookup(q.log, found)
		}
	}
}

// queryLeaders sends one request to each other leader, and meanwhile reads the partitions that this node leads.
func (s *Sampler) queryLeaders(ctx context.Context, image *controller.Image, all queries, now monotime.Instant) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	requests := map[int32]*kmsg.ListOffsetsRequest{}
	var local []kafkaproto.TopicPartition
	for id, ofTopic := range all {
		topic, _ := image.TopicByID(id)
		for _, p := range topic.Partitions {
			q := &ofTopic[p.ID]
			q.log.Responded = false
			q.log.Described = false
			switch p.Leader {
			case controller.NoLeader:
			case s.o.NodeID:
				local = append(local, kafkaproto.TopicPartition{Topic: id, Partition: p.ID})
			default:
				requests[p.Leader] = q.addTo(requests[p.Leader], topic.Name, p.ID)
			}
		}
	}
	var wg sync.WaitGroup
	for node, req := range requests {
		wg.Go(func() {
			reply, _ := s.o.Ask(ctx, node, req) // without a response, the ends stay unknown until the next sample
			if resp, ok := reply.(*kmsg.ListOffsetsResponse); ok && resp != nil {
				all.applyResponse(image, node, resp, now)
			}
		})
	}
	deadline := s.o.Clock.Now().Add(partition.LookupTimeout)
	for _, id := range local {
		p, err := s.o.Partition(id)
		if err != nil {
			continue
		}
		end, err := p.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch})
		if err != nil {
			continue
		}
		q := &all[id.Topic][id.Partition]
		q.apply(now, end.Offset, p.DescribeUnread(end.Offset, q.offsets, q.clients, deadline), true)
		for group, state := range q.lookAheads {
			*state = s.o.KeyQueues(shares.Key{Group: group, Topic: id.Topic, Partition: int32(id.Partition)}, 0).State
		}
	}
	wg.Wait()
}

// addTo adds the query to a request, which may be nil.
func (q *query) addTo(req *kmsg.ListOffsetsRequest, topic string, id kafkaproto.PartitionID) *kmsg.ListOffsetsRequest {
	if req == nil {
		req = kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
	}
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != topic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic})
	}
	p := kmsg.ListOffsetsRequestTopicPartition{Partition: int32(id), Timestamp: partition.LatestTimestamp, CurrentLeaderEpoch: int32(kafkaproto.NoLeaderEpoch)}
	var pairs []byte
	for _, from := range q.offsets {
		pairs = kafkaproto.AppendInt64s(pairs, int64(from), -1)
	}
	p.UnknownTags.Set(kafkaproto.TagUnreadFrom, pairs)
	p.UnknownTags.Set(kafkaproto.TagBacklog, kafkaproto.AppendInt64s(nil, q.clients...))
	q.lookAheads.request(&p.UnknownTags)
	t := &req.Topics[len(req.Topics)-1]
	t.Partitions = append(t.Partitions, p)
	return req
}

func (all queries) applyResponse(image *controller.Image, node int32, resp *kmsg.ListOffsetsResponse, now monotime.Instant) {
	for _, t := range resp.Topics {
		topic, ok := image.Topic(t.Topic)
		if !ok {
			continue
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.ErrorCode == 0 && p.Partition >= 0 && int(p.Partition) < len(all[topic.ID]) && topic.Partitions[p.Partition].Leader == node {
				all[topic.ID][p.Partition].applyPartition(p, now)
			}
		}
	}
}

func (q *query) applyPartition(p *kmsg.ListOffsetsResponseTopicPartition, now monotime.Instant) {
	end := kafkaproto.Offset(p.Offset)
	b := partition.Unread{Lookups: make([]partition.Lookup, len(q.offsets)), Fetches: make([]kafkaproto.Offset, len(q.clients))}
	var described bool
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaproto.TagBacklog {
			described = b.Decode(value)
		}
	})
	q.apply(now, end, &b, described)
	q.lookAheads.apply(&p.UnknownTags)
}
