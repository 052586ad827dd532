package letters

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/bubble"
	"github.com/streambus/streambus/internal/env"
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
			if got := source.at(0); string(got.Value) != row.want || !errors.Is(source.err, row.err) {
				t.Errorf("with a download of %v: copied %q, %v", row.download, got.Value, source.err)
			}
		})
	}
}
