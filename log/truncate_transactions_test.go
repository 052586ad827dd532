package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// replicate appends a batch as a follower does. It leaves the high watermark alone.
func replicate(t *testing.T, l *Log, b kafkaproto.Batch) {
	t.Helper()
	done := make(chan error, 1)
	b = append(kafkaproto.Batch(nil), b...)
	b.SetBaseOffset(l.Ends().Next)
	_, err := l.Append(Append{Data: b, Follower: true, Origin: OriginReplication, Done: func(err error) { done <- err }})
	must(t, err)
	must(t, <-done)
}

func markerOf(kind kafkaproto.ControlType, id int64, epoch int16) kafkaproto.Batch {
	return kafkaproto.ControlBatch(kind, kafkaproto.ProducerID(id), kafkaproto.ProducerEpoch(epoch), 1, 1)
}

// openTransactions returns the first offset of each producer's open transaction.
func openTransactions(l *Log) map[kafkaproto.ProducerID]offset {
	open := map[kafkaproto.ProducerID]offset{}
	for _, p := range l.Producers() {
		if p.TxnStart >= 0 {
			open[p.ID] = p.TxnStart
		}
	}
	return open
}

// restarted stops the log's engine cleanly, and returns the log after the next start.
func restarted(t *testing.T, w *world, l *Log) *Log {
	t.Helper()
	closeEngine(t, l.e)
	again, ok := w.open(rewriting).Log(l.id)
	if !ok {
		t.Fatal("the log is missing")
	}
	return again
}

// randomTransactions returns the batches of producers with both transaction versions. Some markers are repeated or have no
// transaction, and some are missing, as after an earlier unclean election.
func randomTransactions(t *testing.T, random *rand.Rand) (batches []kafkaproto.Batch) {
	var next [4]spec
	for range 60 {
		i := random.IntN(len(next))
		s := &next[i]
		s.pid = int64(i + 1)
		s.txn = true
		switch step := random.IntN(10); {
		case step < 2:
			batches = append(batches, spec{n: 1 + random.IntN(40)}.batch(t))
		case step < 7:
			s.n = 1 + random.IntN(3)
			batches = append(batches, s.batch(t))
			s.seq += int32(s.n)
		default:
			if i%2 == 0 {
				s.epoch++
				s.seq = 0
			}
			if kind := random.IntN(7); kind < 6 {
				batches = append(batches, markerOf(kafkaproto.ControlType(min(kind/2, 1)), s.pid, s.epoch))
			}
		}
	}
	return batches
}

func TestTruncatedLogEqualsReplicaWithoutTheTail(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaled(60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t)
			l := mustLog(t, w.open(rewriting), topic(1, 0))
			other := mustLog(t, newWorld(t).open(rewriting), topic(1, 0))
			batches := randomTransactions(t, random)
			kept := random.IntN(len(batches))
			for i, b := range batches {
				replicate(t, l, b)
				if i < kept {
					replicate(t, other, b)
				}
				switch event := random.IntN(60); {
				case event == 0:
					l = restarted(t, w, l)
				case event == 1:
					must(t, l.e.sealActive())
				case event < 4:
					l.NoteHighWatermark(l.Ends().Written)
				}
			}
			inside := offset(random.IntN(int(batches[kept].NumRecords())))
			must(t, l.Truncate(other.Ends().Written+inside))
			equal := func(when string, l *Log) {
				end := other.Ends().Written
				got, err := l.Aborted(0, end)
				want, otherErr := other.Aborted(0, end)
				must(t, errors.Join(err, otherErr))
				if !reflect.DeepEqual(got, want) || l.LastStable(end) != other.LastStable(end) {
					t.Errorf("%s: aborted %v, last stable offset %d; want %v, %d", when, got, l.LastStable(end), want, other.LastStable(end))
				}
				if got, want := openTransactions(l), openTransactions(other); !reflect.DeepEqual(got, want) {
					t.Errorf("%s: open transactions %v, want %v", when, got, want)
				}
				for id := range openTransactions(other) {
					got, _ := l.Producer(id)
					want, _ := other.Producer(id)
					if got.Epoch != want.Epoch || got.LastSequence != want.LastSequence || got.LastOffset != want.LastOffset {
						t.Errorf("%s: producer %+v, want %+v", when, got, want)
					}
				}
			}
			acrossRestarts(t, w, l, equal)
			for id := range int64(4) {
				replicate(t, l, markerOf(kafkaproto.ControlAbort, id+1, 100))
				replicate(t, other, markerOf(kafkaproto.ControlAbort, id+1, 100))
			}
			acrossRestarts(t, w, l, equal)
		})
	}
}

func TestTruncationReopensTransactionOfExpiredProducer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l := mustLog(t, w.open(rewriting), topic(1, 0))
	mustAppend(t, l, spec{n: 2})
	mustAppend(t, l, spec{pid: 7, txn: true})
	endTxn(t, l, kafkaproto.ControlCommit, 7, 1)
	l.mu.Lock()
	l.state.Table.Expire(1 << 62)
	l.mu.Unlock()
	must(t, l.Truncate(3))
	acrossRestarts(t, w, l, wantStable(t, 2))
	mustAppend(t, l, spec{pid: 7, txn: true, seq: 1})
}

func TestTruncationReopensTransactionAroundLogStart(t *testing.T) {
	t.Parallel()
	for start, stable := range []offset{0, 1, 2, 3, 5} { // the transaction has the offsets 0 to 3
		for _, tiered := range []bool{false, true} {
			w := newWorld(t)
			l := mustLog(t, w.open(rewriting), topic(1, 0))
			mustAppend(t, l, spec{pid: 7, txn: true, n: 2})
			mustAppend(t, l, spec{pid: 7, txn: true, n: 2, seq: 2})
			mustAppend(t, l, spec{})
			endTxn(t, l, kafkaproto.ControlCommit, 7, 0)
			if tiered {
				must(t, Carry(l).SetEnd(offset(start)))
				must(t, l.writeControl(never, func() ([]byte, error) { return appendStart(nil, l.id, offset(start), nil), nil }))
			} else {
				must(t, l.AdvanceStart(offset(start)))
			}
			plan, err := l.PlanTruncation(5, nil)
			must(t, err)
			if got, want := plan.NeedsTieredRecords(), tiered && start >= 2; got != want {
				t.Errorf("start %d, tiered %v: NeedsTieredRecords is %v", start, tiered, got)
			}
			must(t, plan.Apply(l))
			if !tiered {
				acrossRestarts(t, w, l, wantStable(t, stable))
			}
		}
	}
}

// transactionWithFiller returns a log whose committed transaction has the offsets 1 and 3, and its marker at 5.
func transactionWithFiller(t *testing.T, w *world) *Log {
	l := mustLog(t, w.open(rewriting), topic(1, 0))
	mustAppend(t, l, spec{size: 20, text: "before"})
	mustAppend(t, l, spec{pid: 7, txn: true})
	mustAppend(t, l, spec{size: 20, text: "inside"})
	mustAppend(t, l, spec{pid: 7, txn: true, seq: 1})
	mustAppend(t, l, spec{size: 20, text: "removed"})
	endTxn(t, l, kafkaproto.ControlCommit, 7, 0)
	must(t, l.e.sealActive())
	return restarted(t, w, l)
}

func TestTruncationReopensTransactionDespiteCorruption(t *testing.T) {
	t.Parallel()
	for text, stable := range map[string]offset{"before": 1, "inside": 3, "removed": 1} {
		t.Run(text, func(t *testing.T) {
			w := newWorld(t)
			l := transactionWithFiller(t, w)
			flip(t, w.mem, text, 0)
			must(t, l.Truncate(4))
			wantStable(t, stable)("truncated", l)
			if hole, found := l.FirstHole(); text == "inside" {
				if !found || hole != 2 {
					t.Fatalf("the first hole is %d (%v), want 2", hole, found)
				}
				must(t, l.Truncate(hole)) // as the repair of the replica does
				wantStable(t, 1)("repaired", l)
			}
		})
	}
}

func TestTruncationOutlastsReadErrors(t *testing.T) {
	t.Parallel()
	for _, persistent := range []bool{false, true} {
		testwait.Run(t, fmt.Sprint("persistent=", persistent), func(t *testing.T) {
			w := newWorld(t)
			l := transactionWithFiller(t, w)
			bad, _, err := findLogEntry(0, l)
			must(t, err)
			w.fault.Set(env.FaultHooks{ReadAt: func(name string, pos int64) error {
				if strings.HasSuffix(name, format.FileWAL.Name(bad.File)) && pos == int64(bad.Pos) {
					return syscall.EIO
				}
				return nil
			}})
			if err := l.Truncate(4); err == nil || l.Ends().Written != 6 {
				t.Fatalf("error %v, ends %+v: the truncation must wait until the error is confirmed or gone", err, l.Ends())
			}
			if !persistent {
				w.fault.Set(env.FaultHooks{})
			}
			w.advance(l.e.opts.MaintenanceInterval) // the read checker finds the entry
			w.advance(confirmDelay)
			must(t, l.Truncate(4))
			wantStable(t, 1)("after the truncation", l)
		})
	}
}

func TestInterruptedOrOutdatedPlanDoesNoHarm(t *testing.T) {
	t.Parallel()
	l := transactionWithFiller(t, newWorld(t))
	if _, err := l.PlanTruncation(4, func() error { return errStop }); !errors.Is(err, errStop) {
		t.Errorf("error %v, want the interruption", err)
	}
	mustAppend(t, l, spec{pid: 8, txn: true})
	plan, err := l.PlanTruncation(7, nil)
	must(t, err)
	endTxn(t, l, kafkaproto.ControlCommit, 8, 0)
	must(t, plan.Apply(l))
	wantStable(t, 6)("after an append", l)
}

func bytesRead(meter *readMeter, do func()) int64 {
	meter.reset()
	do()
	return meter.bytes.Load()
}

func meteredWorld(t *testing.T) (*world, *readMeter) {
	w := newWorld(t)
	meter := &readMeter{FS: w.mem}
	meter.reset()
	w.fault = env.NewFaultFS(meter)
	return w, meter
}

// The marker is above the high watermark, and its producer is new, so no previous marker ends the search.
func TestOrdinaryTruncationReadsLittle(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	const batchBytes, batches = 32 << 10, 400
	for restart, maxBytes := range map[bool]int64{false: batchBytes, true: 4 << 20} {
		w, meter := meteredWorld(t)
		l := mustLog(t, w.open(rewriting), topic(1, 0))
		for range batches {
			mustAppend(t, l, spec{size: batchBytes})
		}
		mustAppend(t, l, spec{pid: 7, txn: true})
		l.NoteHighWatermark(batches + 1)
		replicate(t, l, markerOf(kafkaproto.ControlCommit, 7, 1))
		if restart {
			l = restarted(t, w, l)
		}
		read := bytesRead(meter, func() { must(t, l.Truncate(batches+1)) })
		if restart && read == 0 || read > maxBytes {
			t.Errorf("restart %v: read %d bytes of %d, want at most %d", restart, read, batches*batchBytes, maxBytes)
		}
		wantStable(t, batches)("truncated", l)
	}
}

// logWithLongTransaction returns a log with a batch of the producer 7, 3 MiB of other records, and the given batches.
func logWithLongTransaction(t *testing.T, w *world, tail ...kafkaproto.Batch) *Log {
	l := mustLog(t, w.open(rewriting), topic(1, 0))
	mustAppend(t, l, spec{pid: 7, txn: true})
	for range 100 {
		mustAppend(t, l, spec{size: 32 << 10})
	}
	for _, b := range tail {
		replicate(t, l, b)
	}
	return l
}

func TestOrdinaryTruncationDoesNotReadLongTransaction(t *testing.T) {
	t.Parallel()
	w, meter := meteredWorld(t)
	l := logWithLongTransaction(t, w, markerOf(kafkaproto.ControlCommit, 7, 1))
	if read := bytesRead(meter, func() { must(t, l.Truncate(101)) }); read > 32<<10 {
		t.Errorf("read %d bytes", read)
	}
	acrossRestarts(t, w, l, func(when string, l *Log) {
		if !l.TransactionOpen(7, 0) { // with the marker's epoch, a leader would reject the repeated marker
			t.Errorf("%s: producers %+v", when, l.Producers())
		}
	})
}

// An earlier unclean election has lost the marker between two transactions.
func TestTruncationLooksBeyondFirstSequenceNumber(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l := logWithLongTransaction(t, w, spec{pid: 7, epoch: 1, txn: true}.batch(t))
	endTxn(t, l, kafkaproto.ControlCommit, 7, 2)
	l = restarted(t, w, l)
	must(t, l.Truncate(102))
	acrossRestarts(t, w, l, wantStable(t, 0))
}

// The checksum of a batch does not cover its base offset.
func TestBatchesEndAtWrongBaseOffset(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l := transactionWithFiller(t, w)
	bad, _, err := findLogEntry(2, l)
	must(t, err)
	flipBit(w, l.e.filePath(format.FileWAL, bad.File), 8*int64(bad.Pos)+32)
	var offsets []offset
	var failure error
	for b, err := range l.Batches(0, 6) {
		if failure = err; err == nil {
			offsets = append(offsets, b.BaseOffset())
		}
	}
	if len(offsets) != 2 || !errors.Is(failure, ErrCorrupt) {
		t.Errorf("batches at %v, error %v; want two and corruption", offsets, failure)
	}
	must(t, l.Truncate(4))
	wantStable(t, 3)("truncated", l)
}

func TestTruncationReopensTransactionInImportedSegments(t *testing.T) {
	t.Parallel()
	for _, corruptMarker := range []bool{false, true} {
		w := newWorld(t)
		k := newKafkaLog(w, topic(1, 0), 0)
		k.add(spec{pid: 7, txn: true}.batch(t))
		k.add(markerOf(kafkaproto.ControlCommit, 7, 0))
		k.add(spec{pid: 7, txn: true, seq: 1}.batch(t))
		k.roll()
		for range 30 {
			k.add(spec{n: 3}.batch(t))
		}
		k.add(spec{pid: 7, txn: true, seq: 2}.batch(t))
		k.add(spec{}.batch(t))
		marker := k.add(markerOf(kafkaproto.ControlCommit, 7, 0)).BaseOffset()
		k.roll()
		if corruptMarker {
			k.flip(len(k.batches)-1, 8*kafkaproto.BatchHeaderLen)
		}
		_, l := k.open()
		must(t, l.Truncate(marker-1))
		acrossRestarts(t, w, l, wantStable(t, 2))
		endTxn(t, l, kafkaproto.ControlAbort, 7, 0)
		acrossRestarts(t, w, l, wantAborted(t, 1))
	}
}
