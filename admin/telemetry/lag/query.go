package lag

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// query is a lag lookup for one group and partition.
type query struct {
	topic  *controller.Topic
	of     *Partition // receives the result
	before *Partition // the result of the last sample, if the group has committed nothing since; else nil
	client int64      // the key of the member's client if the partition has no committed offset or had lag, else 0
	reuse  bool       // before is still valid if the end offset is unchanged
}

// queries holds all lookups of a sample, by partition leader.
type queries struct {
	byLeader map[int32][]query
	refresh  bool // see refreshInterval
}

func (q *queries) add(image *controller.Image, g *observed) {
	for i := range g.Topics {
		q.addTopic(image, g, &g.Topics[i], g.before.topic(g.Topics[i].Name))
	}
	for i := range g.others {
		q.addTopic(image, g, &g.others[i], g.before.otherTopic(g.others[i].Name))
	}
}

// addTopic adds the partitions of t. known is the same topic in the last sample, or nil.
func (q *queries) addTopic(image *controller.Image, g *observed, t, known *Topic) {
	topic, _ := image.Topic(t.Name)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if p.positionUnknown {
			continue
		}
		of := query{topic: topic, of: p}
		if p.uncommitted {
			p.Committed = kafkaproto.Offset(g.history.Start(t.Name, int32(p.ID)))
		}
		before := known.partition(p.ID)
		reader := g.readers[topicPartition{t.Name, p.ID}]
		if reader != nil && g.Type != shareType && (p.uncommitted || before == nil || before.Records > 0) {
			of.client = reader.Key()
		}
		if before != nil && before.Committed <= p.Committed {
			p.arrival = before.arrival
		}
		if before != nil && before.Committed == p.Committed && (before.Known() || before.Stale) {
			of.before = before
			of.reuse = !q.refresh || before.Records == 0
			// These stay if the leader does not respond, so that an outage does not resolve an alert.
			p.Records = before.Records
			p.Since = before.Since
			p.Stale = true
		}
		leader := topic.Partitions[p.ID].Leader
		q.byLeader[leader] = append(q.byLeader[leader], of)
	}
}

// knownEnd returns the end offset from the previous result, or -1 if that cannot be reused.
func (q *query) knownEnd() kafkaproto.Offset {
	if !q.reuse {
		return kafkaproto.NoOffset
	}
	return q.before.End
}

// setResult stores the end offset and the lag up to it. log is not known if the leader runs an earlier release.
func (q *query) setResult(end kafkaproto.Offset, u partition.Unread, log diagnosis.Log) {
	if u.Records > 0 && u.Since == kafkaproto.NoTimestamp && q.before != nil && (!log.Known || log.Next < int64(end)) {
		u.Since = q.before.Since // the first unread record is the same, but has become unreadable
	}
	if !log.Known && u.Records == 0 {
		log = diagnosis.Log{Start: int64(min(q.of.Committed, end)), Next: int64(end), Stable: int64(end), Known: true}
	}
	p := q.of
	p.End = end
	p.Records = u.Records
	p.Since = u.Since
	p.Stale = false
	p.log = log
}

// reusePrevious copies the previous result, because the end offset is unchanged.
func (q *query) reusePrevious() {
	q.setResult(q.before.End, partition.Unread{Records: q.before.Records, Since: q.before.Since}, q.before.log)
}

// queryLocal reads the partitions that this node leads.
func (s *Sampler) queryLocal(all []query) {
	for i := range all {
		q := &all[i]
		p, err := s.o.Partition(kafkaproto.TopicPartition{Topic: q.topic.ID, Partition: q.of.ID})
		if err != nil {
			continue
		}
		end, err := p.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch})
		if err != nil {
			continue
		}
		if end.Offset == q.knownEnd() {
			q.reusePrevious()
		} else {
			u, log := p.FindBacklog(q.of.Committed, end.Offset)
			q.setResult(end.Offset, u, log)
		}
		q.of.log.FromStart = p.StartsAtEarliest(q.client)
		q.of.log.Fetch = p.LastFetch(q.client)
	}
}

// queryRemote queries all partitions led by another node in one request. The end offset of a partition without a result stays unknown until
// the next sample.
func (s *Sampler) queryRemote(ctx context.Context, node int32, all []query) {
	slices.SortStableFunc(all, func(a, b query) int {
		return cmp.Or(cmp.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.of.ID, b.of.ID))
	})
	reply, err := s.o.Ask(ctx, node, listRequest(all))
	if err != nil {
		return
	}
	resp, ok := reply.(*kmsg.ListOffsetsResponse)
	if !ok {
		return
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			all = applyResponse(t.Topic, &t.Partitions[j], all)
		}
	}
}

// listRequest builds a request for the partitions' end offsets and unread records. Several groups may query the same partition.
func listRequest(all []query) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	for len(all) > 0 {
		n := samePartition(all)
		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != all[0].topic.Name {
			t := kmsg.NewListOffsetsRequestTopic()
			t.Topic = all[0].topic.Name
			req.Topics = append(req.Topics, t)
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp, p.CurrentLeaderEpoch = int32(all[0].of.ID), partition.LatestTimestamp, int32(kafkaproto.NoLeaderEpoch)
		field, clients := make([]byte, 0, 16*n), make([]byte, 0, 8*n)
		for i := range all[:n] {
			field = kafkaproto.AppendInt64s(field, int64(all[i].of.Committed), int64(all[i].knownEnd()))
			clients = kafkaproto.AppendInt64s(clients, all[i].client)
		}
		p.UnknownTags.Set(kafkaproto.TagUnreadFrom, field)
		p.UnknownTags.Set(kafkaproto.TagBacklog, clients)
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
		all = all[n:]
	}
	return req
}

// samePartition returns the number of leading queries that are for the same partition.
func samePartition(all []query) int {
	n := 1
	for n < len(all) && all[n].topic == all[0].topic && all[n].of.ID == all[0].of.ID {
		n++
	}
	return n
}

// applyResponse stores the results for one partition, and returns the remaining queries. The response is in request order.
func applyResponse(topic string, p *kmsg.ListOffsetsResponseTopicPartition, all []query) []query {
	for len(all) > 0 && (all[0].topic.Name != topic || int32(all[0].of.ID) != p.Partition) {
		all = all[1:]
	}
	if len(all) == 0 {
		return nil
	}
	n := samePartition(all)
	if p.ErrorCode != 0 {
		return all[n:]
	}
	var unread, logs []int64
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		switch tag {
		case kafkaproto.TagUnread:
			unread = kafkaproto.Int64s(value)
		case kafkaproto.TagBacklog:
			logs = kafkaproto.Int64s(value)
		}
	})
	for i := range all[:n] {
		q, end := &all[i], kafkaproto.Offset(p.Offset)
		var log diagnosis.Log
		if len(logs) == n*diagnosis.LogInts {
			log = diagnosis.LogOf(logs[i*diagnosis.LogInts:])
		}
		switch {
		case len(unread) != 2*n: // a node of an earlier release
			q.before = nil // it has no timestamps, so an earlier one would never be corrected
			q.setResult(end, partition.Unread{Records: max(int64(end-q.of.Committed), 0), Since: kafkaproto.NoTimestamp}, log)
		case unread[2*i] >= 0:
			q.setResult(end, partition.Unread{Records: unread[2*i], Since: kafkaproto.Timestamp(unread[2*i+1])}, log)
		case q.before != nil:
			q.reusePrevious()
		}
		q.of.log.FromStart = log.FromStart
		q.of.log.Fetch = log.Fetch
	}
	return all[n:]
}
