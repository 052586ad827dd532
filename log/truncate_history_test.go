package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/producer"
)

// transactionsOf returns the transaction state of a log that has only ever had these batches.
func transactionsOf(batches []kafkaproto.Batch) *producer.Table {
	table := &producer.Table{}
	next := offset(0)
	for _, b := range batches {
		last := next + offset(b.LastOffsetDelta())
		if b.ProducerID() >= 0 {
			info := producer.BatchOf(b, next, last)
			table.Publish(&info)
		}
		next = last + 1
	}
	return table
}

// Truncations alternate with appends and with everything that stores, forgets or rebuilds the state of transactions.
func TestRepeatedTruncationsLeaveNoTraceInTransactions(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaled(*flagSeeds)) {
		seed += *flagSeed
		testwait.Run(t, fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 2))
			w := newWorld(t)
			l := mustLog(t, w.open(rewriting), topic(1, 0))
			var kept, upcoming []kafkaproto.Batch
			var trace []string
			for range 150 {
				step := "append"
				switch n := random.IntN(50); {
				case n < 4 && len(kept) > 0:
					to := l.Ends().Written
					for removed := 1 + random.IntN(min(len(kept), 12)); removed > 0; removed-- {
						to -= offset(kept[len(kept)-1].NumRecords())
						kept = kept[:len(kept)-1]
					}
					step = fmt.Sprint("truncate ", to)
					l.NoteHighWatermark(min(l.HighWatermark(), to))
					must(t, l.Truncate(to))
				case n == 4:
					step = "restart"
					l = restarted(t, w, l)
				case n == 5 || n == 6:
					step = fmt.Sprint("crash, index lost: ", n == 6)
					flush(t, l.e)
					w = w.crashed(n == 6)
					closeEngine(t, l.e)
					l, _ = w.open(rewriting).Log(l.id)
					l.RepairOnce()
				case n == 7 || n == 8:
					step = "seal"
					must(t, l.e.sealActive())
				case n == 9 || n == 10:
					step = "rewrite"
					expireDeletions(l.e)
					must(t, errors.Join(l.e.Compact(), l.e.unlink.run()))
				case n == 11:
					step = "expire producers"
					l.mu.Lock()
					must(t, l.load())
					l.state.Table.Expire(1 << 62)
					l.mu.Unlock()
				case n < 15:
					step = "high watermark"
					l.NoteHighWatermark(l.Ends().Written)
				default:
					if len(upcoming) == 0 {
						upcoming = randomTransactions(t, random)
					}
					replicate(t, l, upcoming[0])
					kept, upcoming = append(kept, upcoming[0]), upcoming[1:]
				}
				trace = append(trace, step)
				if err := sameTransactions(l, transactionsOf(kept)); err != nil {
					t.Fatalf("%v, after %q", err, trace)
				}
			}
		})
	}
}

func sameTransactions(l *Log, want *producer.Table) error {
	aborted, err := l.Aborted(0, l.Ends().Written)
	if err != nil {
		return err
	}
	byMarker := func(txns []AbortedTxn) map[offset]AbortedTxn {
		m := map[offset]AbortedTxn{}
		for _, txn := range txns {
			m[txn.Last] = txn
		}
		return m
	}
	if len(aborted) != len(want.Aborted) || !reflect.DeepEqual(byMarker(aborted), byMarker(want.Aborted)) {
		return fmt.Errorf("aborted transactions %v, want %v", aborted, want.Aborted)
	}
	if open := openTransactions(l); len(open) != len(want.OpenTxns()) {
		return fmt.Errorf("open transactions %v, want %v", open, want.OpenTxns())
	}
	for _, txn := range want.OpenTxns() {
		got, _ := l.Producer(txn.Producer)
		p, _ := want.Describe(txn.Producer)
		if got.TxnStart != p.TxnStart || got.Epoch != p.Epoch || got.LastSequence != p.LastSequence || got.LastOffset != p.LastOffset {
			return fmt.Errorf("producer %+v, want %+v", got, p)
		}
	}
	return nil
}
