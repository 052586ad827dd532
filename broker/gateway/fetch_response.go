package gateway

import (
	"cmp"
	"maps"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// row is one partition of the client's response: the leader's data, or else only the last known offsets.
type row struct {
	data partitionData
	logOffsets
}

// buildResponse encodes the leaders' responses in the order of the request, without copying their records.
func (f *fetch) buildResponse() Response {
	var resp kafkaproto.FetchResponse
	taken, rows := f.takeResponses(), map[item]row{}
	for _, s := range f.c.sources {
		for it := range s.wanted {
			known, ok := s.offsets[it]
			if !ok {
				known = logOffsets{-1, -1, -1}
			}
			rows[it] = row{logOffsets: known}
		}
	}
	for _, res := range taken {
		resp.ThrottleMillis = max(resp.ThrottleMillis, res.resp.ThrottleMillis)
		for it, p := range res.partitions {
			rows[it] = row{p, rows[it].logOffsets}
		}
	}
	for _, t := range f.req.Topics {
		out := kafkaproto.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: make([]kafkaproto.FetchResponsePartition, 0, len(t.Partitions))}
		for i := range t.Partitions {
			it := item{topic: t.Topic, topicID: t.TopicID, partition: t.Partitions[i].Partition}
			if r, ok := rows[it]; ok && (f.session == nil || f.session.mustSend(it, r)) {
				out.Partitions = append(out.Partitions, r.partition(it.partition, f.req.IsolationLevel == 1))
				delete(rows, it) // a partition that is listed twice appears once
			}
		}
		if len(out.Partitions) > 0 {
			resp.Topics = append(resp.Topics, out)
		}
	}
	if f.session != nil {
		f.session.rotate()
		resp.SessionID = f.session.id
	}
	chunks, size := kafkaproto.EncodeFetch(f.req.Version, f.r.Header.CorrelationID, &resp)
	return Response{Chunks: chunks, Size: size, Release: func() {
		for _, res := range taken {
			res.frame.release()
		}
	}}
}

// takeResponses consumes the leaders' responses that fit into the client's size limit, always including one with
// records. They may not all fit, because each leader may return a first batch that exceeds its share. The others are
// kept for the next Fetch, in which their leaders come first.
func (f *fetch) takeResponses() (taken []*fetched) {
	bytes := 0
	for _, s := range slices.SortedFunc(maps.Values(f.c.sources), func(res, b *source) int {
		return cmp.Or(cmp.Compare(b.skipped, res.skipped), cmp.Compare(res.node, b.node))
	}) {
		res := s.upstream.result.Load()
		if res == nil {
			continue
		}
		if s.recordOffsets(res); bytes > 0 && res.bytes > 0 && bytes+res.bytes > f.maxBytes {
			s.skipped++
			continue
		}
		bytes += res.bytes
		taken, s.upstream, s.skipped = append(taken, res), nil, 0
	}
	return taken
}

// partition converts the row for the client's response, omitting the fields that name a real broker.
func (r row) partition(number int32, readCommitted bool) kafkaproto.FetchResponsePartition {
	out := kafkaproto.NewFetchResponsePartition()
	out.Partition = number
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = kafkaproto.Offset(r.highWatermark), kafkaproto.Offset(r.lastStable), kafkaproto.Offset(r.logStart)
	p := r.data.FetchResponseTopicPartition
	if p == nil && readCommitted || p != nil && p.AbortedTransactions != nil {
		out.AbortedTransactions = []kafkaproto.AbortedTransaction{}
	}
	if p == nil {
		return out
	}
	out.ErrorCode, out.RecordBytes, out.Records = p.ErrorCode, p.RecordBatches, r.data.detached
	out.DivergingEpoch = kafkaproto.EpochEndOffset{Epoch: kafkaproto.LeaderEpoch(p.DivergingEpoch.Epoch), EndOffset: kafkaproto.Offset(p.DivergingEpoch.EndOffset)}
	for _, res := range p.AbortedTransactions {
		out.AbortedTransactions = append(out.AbortedTransactions, kafkaproto.AbortedTransaction{ProducerID: kafkaproto.ProducerID(res.ProducerID), FirstOffset: kafkaproto.Offset(res.FirstOffset)})
	}
	return out
}
