package kafkaproto

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// EncodeShareFetch encodes a response to ShareFetch (versions 1 and 2) as EncodeFetch does. records has those of a partition, by its place in the response, whose
// own field is left out.
func EncodeShareFetch(version int16, correlation int32, resp *kmsg.ShareFetchResponse, records func(topic, partition int) []env.Span) (chunks []Chunk, size int) {
	e := chunkEncoder{answerEncoder: answerEncoder{version: version, compact: true}}
	e.begin(int16(kmsg.ShareFetch), version, correlation, 256)
	e.int32(resp.ThrottleMillis)
	e.int16(resp.ErrorCode)
	e.nullable(resp.ErrorMessage)
	e.int32(resp.AcquisitionLockTimeoutMillis)
	e.length(len(resp.Topics))
	for i := range resp.Topics {
		t := &resp.Topics[i]
		e.buf = append(e.buf, t.TopicID[:]...)
		e.length(len(t.Partitions))
		for j := range t.Partitions {
			e.sharePartition(&t.Partitions[j], records(i, j))
		}
		e.noTags()
	}
	e.length(len(resp.NodeEndpoints))
	for i := range resp.NodeEndpoints {
		n := &resp.NodeEndpoints[i]
		e.int32(n.NodeID)
		e.string(n.Host)
		e.int32(n.Port)
		e.nullable(n.Rack)
		e.noTags()
	}
	e.noTags()
	return e.end()
}

func (e *chunkEncoder) sharePartition(p *kmsg.ShareFetchResponseTopicPartition, records []env.Span) {
	e.int32(p.Partition)
	e.int16(p.ErrorCode)
	e.nullable(p.ErrorMessage)
	e.int16(p.AcknowledgeErrorCode)
	e.nullable(p.AcknowledgeErrorMessage)
	e.int32(p.CurrentLeader.LeaderID)
	e.int32(p.CurrentLeader.LeaderEpoch)
	e.noTags()
	e.spans(records)
	e.length(len(p.AcquiredRecords))
	for _, a := range p.AcquiredRecords {
		e.int64(a.FirstOffset)
		e.int64(a.LastOffset)
		e.int16(a.DeliveryCount)
		e.noTags()
	}
	e.noTags()
}

func (e *answerEncoder) noTags() { e.buf = append(e.buf, 0) }
