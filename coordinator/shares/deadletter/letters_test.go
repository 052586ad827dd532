package deadletter

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// tieredBatch is a partition whose only batch is being downloaded until a time.
type tieredBatch struct {
	batch   []byte
	arrival time.Time
}

func (p tieredBatch) Read(r partition.ReadRequest) partition.ReadResult {
	if time.Now().Before(p.arrival) {
		return partition.ReadResult{Read: &log.Read{Next: r.Offset}}
	}
	return partition.ReadResult{Read: log.ReadOf([]env.Span{env.InMemory(p.batch, 0, len(p.batch))}, 1, func() {})}
}

func (p tieredBatch) Wait(w *partition.Waiter) { time.AfterFunc(time.Until(p.arrival), w.Fire) }
func (tieredBatch) Unwait(*partition.Waiter)   {}

func TestCopyWaitsForTieredStorage(t *testing.T) {
	builder := kafkaproto.NewBuilder()
	builder.Append(kafkaproto.Record{Value: []byte("job")})
	batch, err := builder.Batch()
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		download time.Duration
		want     string
		err      error
	}{{time.Second, "job", nil}, {time.Hour, "", kafkaproto.ErrRequestTimedOut}} {
		bubble.Test(t, func(t *testing.T) {
			source := sourceReader{s: &Sender{Clock: bubble.Env(t).Clock, Ending: t.Context()}, from: tieredBatch{batch, time.Now().Add(row.download)}}
			began := time.Now()
			if got := source.at(0); string(got.Value) != row.want || !errors.Is(source.err, row.err) {
				t.Errorf("with a download of %v: copied %q, %v", row.download, got.Value, source.err)
			}
			if waited := time.Since(began); waited != min(row.download, downloadTimeout) {
				t.Errorf("with a download of %v: waited %v", row.download, waited)
			}
		})
	}
}

// storedBatches is a partition with batches of badbatch.Offsets offsets each.
type storedBatches [][]byte

func (p storedBatches) Read(r partition.ReadRequest) partition.ReadResult {
	b := kafkaproto.Batch(p[r.Offset/badbatch.Offsets])
	b.SetBaseOffset(r.Offset / badbatch.Offsets * badbatch.Offsets)
	return partition.ReadResult{Read: log.ReadOf([]env.Span{env.InMemory(b, 0, len(b))}, b.NextOffset(), func() {})}
}

func (storedBatches) Wait(*partition.Waiter)   {}
func (storedBatches) Unwait(*partition.Waiter) {}

func TestCopyContinuesAfterAnUnreadableBatch(t *testing.T) {
	for name, bad := range badbatch.Unreadable(5) {
		source := sourceReader{s: &Sender{Clock: env.System().Clock, Ending: t.Context()}, from: storedBatches{bad, badbatch.Good(5)}, last: 5}
		source.at(0)
		if got := source.at(badbatch.Offsets); string(got.Value) != "good" || !errors.Is(source.err, kafkaproto.ErrInvalidRecord) {
			t.Errorf("after %s: copied %q, and reported %v", name, got.Value, source.err)
		}
	}
}
