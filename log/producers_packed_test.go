package log

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/kafkaproto"
)

func TestPackingDoesNotChangeProducerState(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 0))
	var plain, packed logState
	end := offset(0)
	for step := range int64(5000) {
		b := batchInfo{producer: kafkaproto.ProducerID(rng.IntN(30)), epoch: int16(step / 300), first: end, last: end, time: step}
		b.transactional = rng.IntN(5) == 0
		b.control = rng.IntN(4) == 0
		b.marker = b.control
		op := rng.IntN(30)
		if end++; op == 0 {
			end = max(end-10, 0)
		}
		for _, table := range []*producerTable{plain.mutableProducers(), packed.mutableProducers()} {
			table.added = 0 // only this test packs
			p := table.get(b.producer)
			p.assigned.update(&b)
			p.inFlight++
			if table == packed.table && step%7 == 0 {
				table.pack()
			}
			switch op {
			case 0:
				table.truncate(end, nil)
			case 1:
				table.rollback()
			case 2:
				table.expire(step - 40)
				fallthrough
			default:
				table.publish(&b)
			}
		}
		if !bytes.Equal(plain.encode(), packed.encode()) || !maps.Equal(plain.table.lastRecords(), packed.table.lastRecords()) {
			t.Fatalf("step %d, operation %d: the tables differ", step, op)
		}
	}
}

func TestPackedProducersStayIdempotent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(func(o *Options) { o.FileBytes = 1 << 20 }), topic(1, 0))
		for id := range int64(minNewProducersToPack) {
			mustAppend(t, l, spec{pid: 1 + id})
		}
		acrossRestarts(t, w, l, func(when string, l *Log) {
			if r := mustAppend(t, l, spec{pid: 8}); !r.Duplicate || r.First != 7 {
				t.Errorf("%s: a retry returned %+v", when, r)
			}
			if _, err := append1(t, l, spec{pid: 8, seq: 2}); err == nil {
				t.Errorf("%s: a sequence gap was accepted", when)
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if n := l.state.table.packed.count; n != minNewProducersToPack {
				t.Errorf("%s: %d producers are packed", when, n)
			}
		})
	})
}
