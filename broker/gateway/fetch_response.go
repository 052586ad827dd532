package gateway

import (
	"cmp"
	"maps"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// row is what a Fetch tells of a partition: a leader's answer, or else only its ends.
type row struct {
	told told
	ends
}

// answer encodes the leaders' answers around their records, in the order of the request.
func (f *fetch) answer() Answer {
	var resp kafkaproto.FetchResponse
	taken, rows := f.takeAnswers(), map[item]row{}
	for _, s := range f.c.sources {
		for it := range s.wanted {
			known, ok := s.ends[it]
			if !ok {
				known = ends{-1, -1, -1}
			}
			rows[it] = row{ends: known}
		}
	}
	for _, a := range taken {
		resp.ThrottleMillis = max(resp.ThrottleMillis, a.resp.ThrottleMillis)
		for it, p := range a.partitions {
			rows[it] = row{p, rows[it].ends}
		}
	}
	for _, t := range f.req.Topics {
		out := kafkaproto.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: make([]kafkaproto.FetchResponsePartition, 0, len(t.Partitions))}
		for i := range t.Partitions {
			it := item{topic: t.Topic, topicID: t.TopicID, partition: t.Partitions[i].Partition}
			if r, ok := rows[it]; ok {
				out.Partitions = append(out.Partitions, r.partition(it.partition, f.req.IsolationLevel == 1))
				delete(rows, it) // named twice, it is answered once
			}
		}
		if len(out.Partitions) > 0 {
			resp.Topics = append(resp.Topics, out)
		}
	}
	chunks, size := kafkaproto.EncodeFetch(f.req.Version, f.r.Header.CorrelationID, &resp)
	return Answer{Chunks: chunks, Size: size, Release: func() {
		for _, a := range taken {
			a.frame.release()
		}
	}}
}

// takeAnswers takes those that fit into the client's limit, and one with records in any case: each leader may have sent a first batch above its
// share. The others stay for the next Fetch, and their leaders come first then.
func (f *fetch) takeAnswers() (taken []*fetched) {
	bytes := 0
	for _, s := range slices.SortedFunc(maps.Values(f.c.sources), func(a, b *source) int {
		return cmp.Or(cmp.Compare(b.passed, a.passed), cmp.Compare(a.node, b.node))
	}) {
		a := s.question.answer.Load()
		if a == nil {
			continue
		}
		if s.noteEnds(a); bytes > 0 && a.bytes > 0 && bytes+a.bytes > f.maxBytes {
			s.passed++
			continue
		}
		bytes += a.bytes
		taken, s.question, s.passed = append(taken, a), nil, 0
	}
	return taken
}

// partition leaves out what names a node.
func (r row) partition(number int32, readCommitted bool) kafkaproto.FetchResponsePartition {
	out := kafkaproto.NewFetchResponsePartition()
	out.Partition = number
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = kafkaproto.Offset(r.highWatermark), kafkaproto.Offset(r.lastStable), kafkaproto.Offset(r.logStart)
	p := r.told.FetchResponseTopicPartition
	if p == nil && readCommitted || p != nil && p.AbortedTransactions != nil {
		out.AbortedTransactions = []kafkaproto.AbortedTransaction{}
	}
	if p == nil {
		return out
	}
	out.ErrorCode, out.RecordBytes, out.Records = p.ErrorCode, p.RecordBatches, r.told.apart
	out.DivergingEpoch = kafkaproto.EpochEndOffset{Epoch: kafkaproto.LeaderEpoch(p.DivergingEpoch.Epoch), EndOffset: kafkaproto.Offset(p.DivergingEpoch.EndOffset)}
	for _, a := range p.AbortedTransactions {
		out.AbortedTransactions = append(out.AbortedTransactions, kafkaproto.AbortedTransaction{ProducerID: kafkaproto.ProducerID(a.ProducerID), FirstOffset: kafkaproto.Offset(a.FirstOffset)})
	}
	return out
}
