package log

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func consumerRead(t *testing.T, l *Log, from offset, cursor *Cursor) *Read {
	t.Helper()
	r, err := l.Read(ReadRequest{From: from, UpTo: l.Ends().Written, MaxBytes: 16 << 20, Consumer: true, Cursor: cursor})
	must(t, err)
	t.Cleanup(r.Release)
	return r
}

// verifyReads returns the errors of the reads that fail.
func verifyReads(reads ...*Read) (failed map[*Read]error) {
	VerifyReads(reads...)
	for _, r := range reads {
		if _, err := r.Spans(); err != nil {
			if failed == nil {
				failed = map[*Read]error{}
			}
			failed[r] = err
		}
	}
	return failed
}

func TestVerificationFindsAFlipInAnyByte(t *testing.T) {
	t.Parallel()
	for at := range int64(kafkaproto.BatchHeaderLen + 8) {
		testwait.Bubble(t, func(t *testing.T) {
			d := newFailingDisk(t)
			batch, err := d.victim.Read(ReadRequest{From: 4, UpTo: 5, MaxBytes: 1 << 20})
			must(t, err)
			flipBit(d.world, batch.spans[0].File.(*spanFile).owner.path, 8*(batch.spans[0].Pos+at)+7)
			batch.Release()

			victim, other := consumerRead(t, d.victim, 0, nil), consumerRead(t, d.other, 0, nil)
			failed := verifyReads(victim, other)
			if !errors.Is(failed[victim], ErrCorrupt) || !errors.Is(failed[victim], kafkaproto.ErrKafkaStorageError) || failed[other] != nil {
				t.Fatalf("byte %d: %v", at, failed)
			}
			d.pass()
			before := consumerRead(t, d.victim, 0, nil)
			if failed := verifyReads(before); failed != nil || before.Next < 3 || before.Next > 4 || d.corruptions.Load() != 1 {
				t.Errorf("byte %d: after %d reports, a read ends at %d: %v", at, d.corruptions.Load(), before.Next, failed)
			}
		})
	}
}

func TestVerificationCoversBatchesOfAnySize(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manualWithLargeFiles)
		logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))}
		for i := range 24 {
			mustAppend(t, logs[i%2], spec{n: 1, size: 20 + i*i*i*100, text: fmt.Sprint("batch ", i, " ")})
		}
		if failed := verifyReads(consumerRead(t, logs[0], 0, nil), consumerRead(t, logs[1], 1, nil)); failed != nil {
			t.Fatal(failed)
		}
		flip(t, w.mem, "batch 23 ", 5*verifyBufferBytes)
		intact, corrupt := consumerRead(t, logs[0], 0, nil), consumerRead(t, logs[1], 0, nil)
		if failed := verifyReads(intact, corrupt); len(failed) != 1 || !errors.Is(failed[corrupt], ErrCorrupt) {
			t.Error(failed)
		}
	})
}

func TestOnlyTailingReadsSkipVerification(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(manualWithLargeFiles)
		l := mustLog(t, e, topic(1, 0))
		var cursor Cursor
		for i, step := range []struct {
			intervals int
			verified  bool
		}{{0, true}, {0, false}, {1, false}, {2, true}, {0, false}} {
			first := mustAppend(t, l, spec{size: 100}).First
			for range step.intervals {
				e.files.recent.expire(time.Minute)
			}
			if got := consumerRead(t, l, first, &cursor).NeedsVerification(); got != step.verified {
				t.Errorf("read %d, after %d maintenance intervals, needs verification: %t", i, step.intervals, got)
			}
		}
	})
}

// A replay of records that were just written is no tailing read.
func TestReplayIsVerifiedUntilItReachesTheEnd(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		l := mustLog(t, newWorld(t).open(manualWithLargeFiles), topic(1, 0))
		var cursor Cursor
		for _, verified := range []bool{true, false} {
			from := l.Ends().Written
			for range 3 {
				mustAppend(t, l, spec{size: 100})
			}
			for ; from < l.Ends().Written; from++ {
				r, err := l.Read(ReadRequest{From: from, UpTo: l.Ends().Written, MaxBytes: 1, MinOneBatch: true, Consumer: true, Cursor: &cursor})
				must(t, err)
				if r.NeedsVerification() != verified {
					t.Errorf("offset %d needs verification: %t", from, !verified)
				}
				r.Release()
			}
		}
	})
}

func TestSpanThatHasPartlyLeftTheRingIsVerified(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { manualWithLargeFiles(o); directIO(o) })
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{n: 1, size: 10_000, text: "partly evicted"})
		flush(t, e)
		if consumerRead(t, l, 0, nil).NeedsVerification() {
			t.Error("a span in the ring needs verification")
		}
		e.files.lookup(e.files.recent.newest.Load()).direct.Evict()
		flip(t, w.mem, "partly evicted", 20)
		r := consumerRead(t, l, 0, nil)
		if err := verifyReads(r)[r]; !errors.Is(err, ErrCorrupt) || !r.spans[0].File.(*spanFile).InMemory() {
			t.Error(err)
		}
	})
}

// A read of a part of a frame selects its batches by their offsets. Wrong ones must not make it wait for ever, or skip a batch.
func TestPartialReadFindsWrongOffsets(t *testing.T) {
	t.Parallel()
	const baseEnd, deltaAt = 8, 23
	for name, c := range map[string]struct {
		batch offset
		bit   int64
	}{
		"base offset above the log":   {4, 8},
		"base offset of the next":     {4, 8*baseEnd - 1},
		"base offset of the previous": {5, 8*baseEnd - 1},
		"last offset above the log":   {4, 8*deltaAt + 8},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			for _, cursor := range []*Cursor{nil, {}} {
				d := newFailingDisk(t)
				batch, err := d.victim.Read(ReadRequest{From: c.batch, UpTo: c.batch + 1, MaxBytes: 1 << 20})
				must(t, err)
				maxBytes := batch.Bytes * 3 / 2
				flipBit(d.world, batch.spans[0].File.(*spanFile).owner.path, 8*batch.spans[0].Pos+c.bit)
				batch.Release()

				for from := offset(0); err == nil; from++ {
					var r *Read
					if r, err = d.victim.Read(ReadRequest{From: from, UpTo: 9, MaxBytes: maxBytes, Consumer: true, Cursor: cursor}); err != nil {
						break
					}
					err = verifyReads(r)[r]
					r.Release()
					if err == nil && (from == c.batch || r.Next != from+1) {
						t.Fatalf("the read from %d has %d bytes, up to %d", from, r.Bytes, r.Next)
					}
				}
				if d.pass(); !errors.Is(err, ErrCorrupt) || d.corruptions.Load() != 1 {
					t.Errorf("%d reports: %v", d.corruptions.Load(), err)
				}
			}
		})
	}
}

// The wrong base offset leaves the last offset within those of the read. The shorter copy ends after that batch.
func TestCopyFindsWrongBaseOffsets(t *testing.T) {
	t.Parallel()
	const baseEnd = 8
	for name, bit := range map[string]int64{"lower": 8*baseEnd - 2, "higher": 8*baseEnd - 1} {
		testwait.Run(t, name, func(t *testing.T) {
			d := newFailingDisk(t)
			for _, records := range [][]int{{1}, {4, 4, 4}} { // the second frame begins at offset 10
				var data []byte
				for _, n := range records {
					data = append(data, spec{n: n, size: 300}.batch(t)...)
				}
				written := make(chan error, 1)
				_, err := d.victim.Append(Append{Data: data, Done: func(err error) { written <- err }})
				must(t, errors.Join(err, <-written))
				closeEngine(t, d.e)
				d.start()
			}
			r := consumerRead(t, d.victim, 10, nil)
			if got, err := r.Copy(make([]byte, r.CopySize(1))); err != nil || len(got) != r.Bytes/3 || r.CopySize(1) > r.Bytes/2 {
				t.Fatalf("%d of %d intact bytes were copied: %v", len(got), r.Bytes, err)
			}
			flipBit(d.world, r.spans[0].File.(*spanFile).owner.path, 8*r.spans[0].Pos+bit)
			for _, size := range []int{r.CopySize(1), r.Bytes} {
				if _, err := r.Copy(make([]byte, size)); !errors.Is(err, ErrCorrupt) {
					t.Errorf("a copy of %d bytes: %v", size, err)
				}
			}
		})
	}
}
