package iceberg

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestTurnEndsWithinABatch(t *testing.T) {
	b := kafkaproto.NewBuilder()
	for offset := range kafkaproto.Offset(3) {
		b.Append(kafkaproto.Record{Offset: offset})
	}
	batch, err := b.Batch()
	if err != nil {
		t.Fatal(err)
	}
	c := newCursor()
	c.turnOver.Store(true)
	out := &flakySink{rng: rand.New(rand.NewPCG(0, 0))}
	for err = errSink; err == errSink; {
		err = c.copyBatches(batch, nil, out, &recordBuffer{})
	}
	if err != errTurnOver || c.Position.Offset != 1 || len(out.added) != 1 || out.rejected != nil {
		t.Fatalf("%v at %+v with %+v, want one record", err, c.Position, *out)
	}
}

func TestTaskStopsWaitingForAWorkerLongBeforeItsTimeout(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := &Service{o: Options{Env: env.System()}, limits: newLimits(minWorkerBytes, 1)}
		s.limits.workers <- struct{}{}
		ctx, cancel := context.WithTimeout(t.Context(), roundTimeout/2-10*taskTime)
		defer cancel()
		if err := s.translate(ctx, &topic{}, &task{}, []*cursor{newCursor()}, &taskResult{}); err != nil {
			t.Fatal(err)
		}
	})
}
