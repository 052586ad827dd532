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

// question is what a leader is asked for one group and partition.
type question struct {
	topic  *controller.Topic
	of     *Partition // where the answer goes
	before *Partition // the answer of the last sample, if the group has committed nothing since; else nil
}

// questions are all of a sample, by the node that is asked.
type questions struct{ byLeader map[int32][]question }

func (q *questions) add(image *controller.Image, g, before *Group) {
	for i := range g.Topics {
		t := &g.Topics[i]
		topic, _ := image.Topic(t.Name)
		known := before.topic(t.Name)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			of := question{topic: topic, of: p, before: known.partition(p.ID)}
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

// knownEnd is the end of the log as of the last answer, -1 if there is none.
func (q *question) knownEnd() kafkaproto.Offset {
	if q.before == nil {
		return kafkaproto.NoOffset
	}
	return q.before.End
}

// answer stores what is unread up to the end.
func (q *question) answer(end kafkaproto.Offset, u partition.Unread) {
	if u.Records > 0 && u.Since == kafkaproto.NoTimestamp && q.before != nil {
		u.Since = q.before.Since // the first unread record is the same, but has become unreadable
	}
	*q.of = Partition{ID: q.of.ID, Committed: q.of.Committed, End: end, Records: u.Records, Since: u.Since}
}

// repeat stores the last answer again, because the end is the same.
func (q *question) repeat() { *q.of = *q.before }

// askOwn asks this node's partitions.
func (s *Sampler) askOwn(all []question) {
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
			q.repeat()
			continue
		}
		// A consumer that is stuck at an unreadable record must still show its lag, and its fetches report the error.
		u, _ := p.FindUnread(q.of.Committed, end.Offset)
		q.answer(end.Offset, u)
	}
}

// askNode asks another node for all its partitions by one request. What it does not answer stays unknown until the next sample.
func (s *Sampler) askNode(ctx context.Context, node int32, all []question) {
	slices.SortStableFunc(all, func(a, b question) int {
		return cmp.Or(cmp.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.of.ID, b.of.ID))
	})
	answer, err := s.o.Ask(ctx, node, listRequest(all))
	if err != nil {
		return
	}
	resp, ok := answer.(*kmsg.ListOffsetsResponse)
	if !ok {
		return
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			all = takeAnswer(t.Topic, &t.Partitions[j], all)
		}
	}
}

// listRequest asks for the ends of the partitions, and for what is unread there. Several groups may ask about one partition.
func listRequest(all []question) *kmsg.ListOffsetsRequest {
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

// samePartition returns how many questions at the start are about the same partition.
func samePartition(all []question) int {
	n := 1
	for n < len(all) && all[n].topic == all[0].topic && all[n].of.ID == all[0].of.ID {
		n++
	}
	return n
}

// takeAnswer stores the answer for one partition, and returns the questions behind it. Answers come in the order of the request.
func takeAnswer(topic string, p *kmsg.ListOffsetsResponseTopicPartition, all []question) []question {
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
	var told []int64
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaproto.TagUnread {
			told = kafkaproto.Int64s(value)
		}
	})
	for i := range all[:n] {
		q, end := &all[i], kafkaproto.Offset(p.Offset)
		switch {
		case len(told) != 2*n: // a node of an earlier release
			q.before = nil // it has no timestamps, so an earlier one would never be corrected
			q.answer(end, partition.Unread{Records: max(int64(end-q.of.Committed), 0), Since: kafkaproto.NoTimestamp})
		case told[2*i] >= 0:
			q.answer(end, partition.Unread{Records: told[2*i], Since: kafkaproto.Timestamp(told[2*i+1])})
		case q.before != nil:
			q.repeat()
		}
	}
	return all[n:]
}
