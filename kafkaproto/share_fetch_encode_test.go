package kafkaproto

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

func TestShareFetchIsEncodedAsKmsgDoes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	text := func() *string {
		if r.IntN(2) == 0 {
			return nil
		}
		return kmsg.StringPtr("text"[:r.IntN(5)])
	}
	for round := range 500 {
		version := int16(1 + round%2)
		resp := &kmsg.ShareFetchResponse{Version: version, ThrottleMillis: r.Int32(), ErrorCode: int16(r.IntN(130)), ErrorMessage: text(), AcquisitionLockTimeoutMillis: r.Int32()}
		spans := map[[2]int][]env.Span{}
		for i := range r.IntN(3) {
			topic := kmsg.ShareFetchResponseTopic{TopicID: [16]byte{byte(r.Int32())}}
			for j := range r.IntN(3) {
				p := kmsg.ShareFetchResponseTopicPartition{
					Partition: r.Int32(), ErrorCode: int16(r.IntN(130)), ErrorMessage: text(), AcknowledgeErrorCode: int16(r.IntN(130)), AcknowledgeErrorMessage: text(),
					CurrentLeader: kmsg.ShareFetchResponseTopicPartitionCurrentLeader{LeaderID: r.Int32(), LeaderEpoch: r.Int32()}, Records: []byte{},
				}
				for range r.IntN(3) {
					data := bytes.Repeat([]byte{byte(r.Int32())}, r.IntN(300))
					p.Records = append(p.Records, data...)
					spans[[2]int{i, j}] = append(spans[[2]int{i, j}], env.Span{File: &memFile{data: append([]byte{7}, data...)}, Pos: 1, Len: len(data)})
					p.AcquiredRecords = append(p.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: r.Int64(), LastOffset: r.Int64(), DeliveryCount: 3})
				}
				topic.Partitions = append(topic.Partitions, p)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		for range r.IntN(3) {
			resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: r.Int32(), Host: "host", Port: 9092, Rack: text()})
		}
		want := resp.AppendTo(AppendResponseHeader(make([]byte, 4), int16(kmsg.ShareFetch), version, 42))
		binary.BigEndian.PutUint32(want, uint32(len(want)-4))
		chunks, size := EncodeShareFetch(version, 42, resp, func(topic, partition int) []env.Span { return spans[[2]int{topic, partition}] })
		if got := flatten(t, chunks); !bytes.Equal(got, want) || size != len(want) {
			t.Fatalf("round %d: got %x, want %x", round, got, want)
		}
	}
}
