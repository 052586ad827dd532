package lag

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// query is a lag lookup for one group and partition.
type query struct {
	topic  *controller.Topic
	of     *Partition // receives the result
	before *Partition // the result of the last sample, if the group has committed nothing since; else nil
}

// queries holds all lookups of a sample, by partition leader.
type queries struct{ byLeader map[int32][]query }

func (q *queries) add(image *controller.Image, g, before *Group) {
	for i := range g.Topics {
		t := &g.Topics[i]
		topic, _ := image.Topic(t.Name)
		known := before.topic(t.Name)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			of := query{topic: topic, of: p, before: known.partition(p.ID)}
			if of.before != nil && (of.before.Committed != p.Committed || !of.before.Known() && !of.before.Stale) {
				of.before = nil
			}
			if of.before != nil { // stays if the leader does not respond, so that an outage does not resolve an alert
				p.Records = of.before.Records
				p.Since = of.before.Since
				p.Stale = true
			}
			leader := topic.Partitions[p.ID].Leader
			q.byLeader[leader] = append(q.byLeader[leader], of)
		}
	}
}

// knownEnd returns the end offset from the previous result, or -1 if there is none.
func (q *query) knownEnd() kafkaproto.Offset {
	if q.before == nil {
		return kafkaproto.NoOffset
	}
	return q.before.End
}

// setResult stores the end offset and the lag up to it.
func (q *query) setResult(end kafkaproto.Offset, u partition.Unread) {
	if u.Records > 0 && u.Since == kafkaproto.NoTimestamp && q.before != nil {
		u.Since = q.before.Since // the first unread record is the same, but has become unreadable
	}
	*q.of = Partition{ID: q.of.ID, Committed: q.of.Committed, End: end, Records: u.Records, Since: u.Since}
}

// reusePrevious copies the previous result, because the end offset is unchanged.
func (q *query) reusePrevious() { *q.of = *q.before }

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
			continue
		}
		// A consumer that is stuck at an unreadable record must still show its lag, and its fetches report the error.
		u, _ := p.FindUnread(q.of.Committed, end.Offset)
		q.setResult(end.Offset, u)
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
		field := make([]byte, 0, 16*n)
		for i := range all[:n] {
			field = kafkaproto.AppendInt64s(field, int64(all[i].of.Committed), int64(all[i].knownEnd()))
		}
		p.UnknownTags.Set(kafkaproto.TagUnreadFrom, field)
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
	var unread []int64
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaproto.TagUnread {
			unread = kafkaproto.Int64s(value)
		}
	})
	for i := range all[:n] {
		q, end := &all[i], kafkaproto.Offset(p.Offset)
		switch {
		case len(unread) != 2*n: // a node of an earlier release
			q.before = nil // it has no timestamps, so an earlier one would never be corrected
			q.setResult(end, partition.Unread{Records: max(int64(end-q.of.Committed), 0), Since: kafkaproto.NoTimestamp})
		case unread[2*i] >= 0:
			q.setResult(end, partition.Unread{Records: unread[2*i], Since: kafkaproto.Timestamp(unread[2*i+1])})
		case q.before != nil:
			q.reusePrevious()
		}
	}
	return all[n:]
}
