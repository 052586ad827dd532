package producer

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/varint"
)

func TestPackingDoesNotChangeProducerState(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 0))
	plain, packed := &Table{}, &Table{}
	end := kafkaproto.Offset(0)
	for step := range int64(5000) {
		b := Batch{Producer: kafkaproto.ProducerID(rng.IntN(30)), Epoch: int16(step / 300), first: end, last: end, time: step}
		b.transactional = rng.IntN(5) == 0
		b.Control = rng.IntN(4) == 0
		b.marker = b.Control
		op := rng.IntN(30)
		if end++; op == 0 {
			end = max(end-10, 0)
		}
		for _, table := range []*Table{plain, packed} {
			table.added = 0 // only this test packs
			table.Assign(&b, false)
			if table == packed && step%7 == 0 {
				table.pack()
			}
			switch op {
			case 0:
				table.Truncate(end, nil)
			case 1:
				table.Rollback()
			case 2:
				table.Expire(step - 40)
				fallthrough
			default:
				table.Publish(&b)
			}
		}
		if !bytes.Equal(plain.Encode(nil), packed.Encode(nil)) || !maps.Equal(plain.LastRecords(), packed.LastRecords()) {
			t.Fatalf("step %d, operation %d: the tables differ", step, op)
		}
	}
}

func TestTransactionalAndRewrittenProducersAreNotIdle(t *testing.T) {
	table := Table{idle: idleMarks{below: 10, next: 10}}
	table.Publish(&Batch{Producer: 1, transactional: true})
	table.Publish(&Batch{Producer: 2, transactional: true, first: 1, last: 1})
	table.Publish(&Batch{Producer: 2, Control: true, marker: true, Commit: true, first: 2, last: 2})
	table.expireIf(table.idle.isIdle)
	table.Truncate(3, nil)
	table.Publish(&Batch{Producer: 3, first: 3, last: 3})
	table.expireIf(table.idle.isIdle)
	if table.Size() != 3 {
		t.Errorf("%d of 3 producers are left", table.Size())
	}
}

func TestEntryRoundTrips(t *testing.T) {
	var table Table
	p := table.get(9)
	p.written = Entry{epoch: 2, n: 1, coordinatorEpoch: 3, lastTime: 4, txnStart: 5}
	p.written.batches[0] = BatchMeta{lastSeq: 1, delta: 0, Last: 6, Time: 7}
	r := varint.Reader{Rest: table.Encode(nil)}
	if got := Decode(&r).Assigned(9); r.Bad || len(r.Rest) > 0 || *got != p.written {
		t.Errorf("got %+v, want %+v", got, p.written)
	}
}

// This is the example of the package comment.
func TestUnreplicatedMarkersHoldBackTheLastStableOffset(t *testing.T) {
	var table Table
	table.Publish(&Batch{Producer: 1, transactional: true, first: 10, last: 10})
	table.Publish(&Batch{Producer: 2, transactional: true, first: 11, last: 11})
	table.Publish(&Batch{Producer: 1, Control: true, marker: true, first: 12, last: 12})
	table.Publish(&Batch{Producer: 2, Control: true, marker: true, Commit: true, first: 13, last: 13})
	if want := (AbortedTxn{Producer: 1, First: 10, Last: 12, LastStable: 11}); len(table.Aborted) != 1 || table.Aborted[0] != want {
		t.Errorf("aborted transactions %+v", table.Aborted)
	}
	for i, want := range []kafkaproto.Offset{10, 11, 14} {
		if got := table.LastStable(kafkaproto.Offset(12 + i)); got != want {
			t.Errorf("high watermark %d: got %d, want %d", 12+i, got, want)
		}
	}
	if table.unreplicated != nil {
		t.Error("the memory of replicated transactions is kept")
	}
}
