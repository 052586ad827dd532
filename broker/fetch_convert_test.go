package broker

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// appendAt appends a batch that no producer may send.
func appendAt(t *testing.T, b *testBroker, partition int32, base kafkaproto.Offset, batch kafkaproto.Batch) {
	t.Helper()
	p := b.partition("t", partition)
	l, _ := p.Dir().Engine.Log(p.ID())
	batch.SetBaseOffset(base)
	batch.SetPartitionLeaderEpoch(0)
	written := make(chan error, 1)
	_, err := l.Append(log.Append{Data: batch, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }})
	must(t, err)
	must(t, <-written)
	advance(0)
}

func messageOffsets(set []byte) (offsets []int64) {
	for ; len(set) > 0; set = set[12+binary.BigEndian.Uint32(set[8:]):] {
		offsets = append(offsets, int64(binary.BigEndian.Uint64(set)))
	}
	return offsets
}

func TestOldFetchPassesBatchesWithoutAMessage(t *testing.T) {
	marker := func() kafkaproto.Batch { return kafkaproto.ControlBatch(kafkaproto.ControlCommit, 1, 0, 0, 1) }
	compacted, err := kafkaproto.Batch(batchOf("kept", "removed")).AppendFiltered(nil, []bool{true, false}, kafkaproto.NoTimestamp)
	must(t, err)
	large := strings.Repeat("x", 1000)
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 3)
		c := b.dial()
		appendAt(t, b, 0, 0, compacted)
		for base := range kafkaproto.Offset(3) {
			appendAt(t, b, 0, 2+base, marker())
		}
		c.mustProduce("t", 0, large)
		appendAt(t, b, 1, 0, marker())
		c.mustProduce("t", 2, large)

		type position struct {
			partition int32
			offset    int64
		}
		for name, test := range map[string]struct {
			positions []position
			want      []int64 // of the last partition
		}{
			"markers":                           {[]position{{0, 2}}, []int64{5}},
			"the end of a compacted batch":      {[]position{{0, 1}}, []int64{5}},
			"a marker at the end":               {[]position{{1, 0}}, nil},
			"a marker before another partition": {[]position{{1, 0}, {2, 0}}, []int64{0}},
		} {
			for version := int16(0); version <= 3; version++ {
				req := fetchRequest("t", 0, 0)
				req.Version = version
				req.Topics = nil
				for i, at := range test.positions {
					addFetch(req, "t", kafkaproto.TopicID{}, at.partition, at.offset)
					req.Topics[i].Partitions[0].PartitionMaxBytes = 100
				}
				partitions := roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions
				last := partitions[len(partitions)-1]
				if got := messageOffsets(last.RecordBatches); last.ErrorCode != 0 || !slices.Equal(got, test.want) {
					t.Errorf("%s, version %d: got the offsets %v with the error code %d, want %v", name, version, got, last.ErrorCode, test.want)
				}
			}
		}
	})
}
