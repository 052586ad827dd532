package log

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

func writeCheckpoint(t *testing.T, l *Log) {
	t.Helper()
	must(t, l.e.waitWritten(item{build: func() []byte { return appendCheckpoint(nil, l) }}))
}

// openWithInstallHook returns an engine and a function that compacts by key. That function calls hook when compaction has begun a new WAL
// file, but has not installed its sorted file yet.
func openWithInstallHook(t *testing.T, w *world, hook func()) (e *Engine, clean func()) {
	var active atomic.Uint32
	e = w.open(func(o *Options) {
		manual(o)
		o.Events.Sealed = func(id uint32, _ int64, _ int) {
			if id == active.Load() {
				hook()
			}
		}
	})
	return e, func() {
		must(t, e.sealActive())
		active.Store(position(e.write.publishedEnd.Load()).File())
		mustClean(t, e)
	}
}

// crashWithTornTail returns the machine after a crash that loses the index and leaves garbage after the last frame.
func crashWithTornTail(t *testing.T, w *world, e *Engine) *world {
	t.Helper()
	for range 2 { // the second frame proves that everything before the first is durable
		must(t, e.waitWritten(item{}))
		flush(t, e)
	}
	path := e.filePath(format.FileWAL, e.sync.syncedPosition().File())
	w = w.crashed(true)
	data, err := w.mem.ReadFile(path)
	must(t, err)
	must(t, w.mem.WriteFileAtomic(path, append(data, "torn tail"...)))
	return w
}

// checkRebuilt checks a log after the rebuild, and after a restart from the rebuilt index.
func checkRebuilt(t *testing.T, w *world, id tp, acceptCorruption bool, check func(when string, l *Log)) {
	t.Helper()
	for _, when := range []string{"rebuilt", "restarted"} {
		l, _ := w.open(func(o *Options) { o.AcceptCorruption = acceptCorruption }).Log(id)
		check(fmt.Sprintf("%s, AcceptCorruption=%t", when, acceptCorruption), l)
		w = w.crashed(false)
	}
}

func TestRebuildDropsAbortedTransactionOfStaleCheckpoint(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		var l *Log
		e, clean := openWithInstallHook(t, w, func() { writeCheckpoint(t, l) })
		l = logWith(t, e, 1, byKey)
		mustAppend(t, l, spec{pid: 7, txn: true})
		endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
		for pass := range 3 { // removes the records, sets the delete horizon, empties the marker
			w.advance(time.Duration(pass) * time.Hour)
			if pass == 2 { // this marker stays
				mustAppend(t, l, spec{pid: 8, txn: true})
				endTxn(t, l, kafkaproto.ControlAbort, 8, 1)
			}
			write(t, l, w.clock.Now(), "key", "value")
			clean()
		}
		wantAborted(t, 1)("running", l)
		for _, accept := range []bool{false, true} {
			checkRebuilt(t, crashWithTornTail(t, w, e), l.id, accept, wantAborted(t, 1))
		}
	})
}

func TestRebuildKeepsAbortedTransactionAtReusedOffsets(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		l := logWith(t, e, 1, byKey)
		for i := range 6 {
			write(t, l, testTime, fmt.Sprint(i), "value")
		}
		must(t, e.sealActive())
		mustClean(t, e)
		must(t, l.Truncate(1))
		mustAppend(t, l, spec{pid: 7, txn: true})
		endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
		marker := readAll(t, l, 2, 1<<20)[0]
		mustAppend(t, l, spec{})
		writeCheckpoint(t, l)
		checkRebuilt(t, crashWithTornTail(t, w, e), l.id, false, wantAborted(t, 1))

		w = crashWithTornTail(t, w, e)
		flip(t, w.mem, string(marker), len(marker)-1)
		checkRebuilt(t, w, l.id, true, func(when string, l *Log) {
			wantAborted(t, 1)(when, l)
			if at, found := l.FirstHole(); !found || at != 2 {
				t.Errorf("%s: the corrupt marker is not a hole", when)
			}
		})
	})
}

func TestRebuildFindsSortedFilesAfterAcceptedCorruption(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		var victim *Log
		e, clean := openWithInstallHook(t, w, func() { mustAppend(t, victim, spec{size: 100, text: "victim"}) })
		victim = mustLog(t, e, topic(2, 0))
		l := logWith(t, e, 1, byKey)
		write(t, l, testTime, "key", "value")
		clean()
		w = crashWithTornTail(t, w, e)
		flip(t, w.mem, "victim", 3)
		checkRebuilt(t, w, l.id, true, func(when string, l *Log) {
			if values, _, _ := lastValues(t, l); values["key"] != "value" {
				t.Errorf("%s: the intact log has %v", when, values)
			}
		})
	})
}
