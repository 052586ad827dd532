package iceberg

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// flakySink fails one call in five.
type flakySink struct {
	rng      *rand.Rand
	added    []string
	rejected []kafkaproto.Offset
}

var errSink = errors.New("injected")

func describe(r *kafkaproto.Record) string {
	return fmt.Sprintf("%d %#v %#v %#v", r.Offset, r.Key, r.Value, r.Headers)
}

func (s *flakySink) Add(_ int32, r *kafkaproto.Record) error {
	if s.rng.IntN(5) == 0 {
		return errSink
	}
	s.added = append(s.added, describe(r))
	return nil
}

func (s *flakySink) Reject(_ int32, r *kafkaproto.Record, _ string) error {
	if s.rng.IntN(5) == 0 {
		return errSink
	}
	s.rejected = append(s.rejected, r.Offset)
	return nil
}

func newCursor() *cursor {
	return &cursor{partitionResult: &partitionResult{}, clock: env.System().Clock}
}

func TestCursorPassesEachCommittedRecordOnce(t *testing.T) {
	contents := [][]byte{nil, {}, []byte("a"), []byte("a longer value")}
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		content := func() []byte { return contents[rng.IntN(len(contents))] }
		var batches []byte
		var aborted []log.AbortedTxn
		var want flakySink
		var end kafkaproto.Offset
		for range 8 {
			b := kafkaproto.NewBuilder()
			b.BaseOffset = end
			b.Codec = []kafkaproto.Codec{kafkaproto.CodecNone, kafkaproto.CodecSnappy}[rng.IntN(2)]
			b.Transactional = true
			b.ProducerID = 7
			var records []string
			for range 1 + rng.IntN(6) {
				r := kafkaproto.Record{Offset: end, Key: content(), Value: content(), Headers: []kafkaproto.Header{{Key: fmt.Sprint(end), Value: content()}}}
				b.Append(r)
				records = append(records, describe(&r))
				end++
			}
			batch, err := b.Batch()
			if err != nil {
				t.Fatal(err)
			}
			switch rng.IntN(4) {
			case 0:
				aborted = append(aborted, log.AbortedTxn{Producer: 7, First: b.BaseOffset, Last: end - 1})
			case 1:
				clear(batch.RecordBytes())
				want.rejected = append(want.rejected, b.BaseOffset)
			default:
				want.added = append(want.added, records...)
			}
			batches = append(batches, batch...)
		}
		c := newCursor()
		got := &flakySink{rng: rng}
		buffer := &recordBuffer{maxBytes: 1 + rng.IntN(1000)}
		err := errSink
		for err == errSink {
			err = c.copyBatches(batches, aborted, got, buffer)
		}
		if err != nil || c.Position.Offset != end || c.Gaps != nil || !slices.Equal(got.added, want.added) || !slices.Equal(got.rejected, want.rejected) {
			t.Fatalf("seed %d: %v at %+v:\n%v, want\n%v", seed, err, c.partitionResult, *got, want)
		}
	}
}

func TestEachOffsetOfAnUnreadableBatchIsARowOrADeadLetter(t *testing.T) {
	for name, bad := range badbatch.Unreadable(5) {
		good := kafkaproto.Batch(badbatch.Good(5))
		good.SetBaseOffset(badbatch.Offsets)
		c, got := newCursor(), &flakySink{rng: rand.New(rand.NewPCG(1, 0))}
		err := errSink
		for err == errSink {
			err = c.copyBatches(slices.Concat(bad, good), nil, got, &recordBuffer{maxBytes: 1})
		}
		want := []kafkaproto.Offset{kafkaproto.Offset(len(got.added) - badbatch.Offsets)} // the first offset without a row
		if err != nil || c.Position.Offset != good.NextOffset() || !slices.Equal(got.rejected, want) {
			t.Errorf("%s: %v at %d: %v", name, err, c.Position.Offset, *got)
		}
	}
}

func TestCursorFollowsTruncation(t *testing.T) {
	for name, tc := range map[string]struct {
		log       []epochStart
		end, want kafkaproto.Offset
	}{
		"none":                       {[]epochStart{{1, 0}, {3, 50}, {5, 100}, {9, 120}}, 130, 120},
		"within the epoch":           {[]epochStart{{1, 0}, {3, 50}, {5, 100}, {9, 110}}, 130, 110},
		"before the epoch":           {[]epochStart{{1, 0}, {3, 50}, {9, 90}}, 130, 90},
		"a longer earlier epoch":     {[]epochStart{{1, 0}, {3, 50}, {9, 125}}, 130, 100},
		"two epochs back":            {[]epochStart{{1, 0}, {9, 80}}, 130, 50},
		"alternating leaders":        {[]epochStart{{1, 0}, {2, 40}, {4, 70}, {9, 125}}, 130, 40},
		"records that may come back": {[]epochStart{{9, 0}}, 0, 120},
	} {
		c := newCursor()
		c.Position.advance(1, 50)
		c.Position.advance(3, 100)
		c.Position.advance(5, 120)
		c.End = tc.end
		err := c.followTruncation(func(epoch kafkaproto.LeaderEpoch) (replication.EpochEnd, error) {
			next := slices.IndexFunc(tc.log, func(e epochStart) bool { return e.Epoch > epoch })
			if next > 0 {
				epoch = tc.log[next-1].Epoch
			}
			return replication.EpochEnd{Epoch: epoch, End: tc.log[next].Start}, nil
		})
		if err != nil || c.Position.Offset != tc.want || (c.Gaps != nil) != (tc.want != 120) {
			t.Errorf("%s: %v at %+v, want offset %d", name, err, c.partitionResult, tc.want)
		}
	}
}
