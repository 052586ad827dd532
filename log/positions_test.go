package log

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func wantPositions(t *testing.T, l *Log, want kafkaproto.Positions) {
	t.Helper()
	if got, _ := l.Positions(); got != want {
		t.Fatalf("positions %+v, want %+v", got, want)
	}
}

// blockSyncs holds back all syncs of the WAL until resume is called, or the test ends.
func blockSyncs(t *testing.T, w *world) (resume func()) {
	resume = w.fault.Hang(func(name string) bool { return strings.Contains(name, "wal") })
	w.fault.Change(func(h *env.FaultHooks) { *h = env.FaultHooks{SyncData: h.SyncData} })
	t.Cleanup(resume)
	return resume
}

func TestRecordInTheRingIsOnlyQueued(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(directIO)
		l, err := e.CreateLog(topic(1, 0), LogConfig{Policy: FlushNever})
		must(t, err)
		flush(t, e)
		resume := blockSyncs(t, w)
		mustAppend(t, l, spec{})
		wantPositions(t, l, kafkaproto.Positions{Queued: 1, InFile: 1})

		l.SetConfig(LogConfig{Policy: FlushAlways})
		mustAppend(t, l, spec{})
		mustAppend(t, l, spec{})
		wantPositions(t, l, kafkaproto.Positions{Queued: 3, InFile: 1})

		l.SetConfig(LogConfig{Policy: FlushNever})
		wantPositions(t, l, kafkaproto.Positions{Queued: 3, InFile: 1})
		resume()
		synctest.Wait()
		wantPositions(t, l, kafkaproto.Positions{Queued: 3, InFile: 3, Durable: 3})
	})
}

// The sync that was requested for the record no longer counts after a truncation, and the policy requests no other.
func TestTruncationLeavesNothingInTheRing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(directIO)
		l := mustLog(t, e, topic(1, 0))
		flush(t, e)
		blockSyncs(t, w)
		mustAppend(t, l, spec{})
		mustAppend(t, l, spec{})
		l.SetConfig(LogConfig{Policy: FlushNever})
		must(t, l.Truncate(1))
		wantPositions(t, l, kafkaproto.Positions{Queued: 1, InFile: 1})
	})
}

// Syncs are blocked, so only the writer moves the position in the file.
func TestInFileSurvivesAKillThroughChangesOfPolicyAndMode(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for seed := range uint64(4) {
			rng := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t)
			e := w.open(func(o *Options) { o.WALIO = WALDirect })
			logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))}
			flush(t, e)
			blockSyncs(t, w)
			for step := range 30 {
				l := logs[rng.IntN(len(logs))]
				switch rng.IntN(8) {
				case 0, 1:
					l.SetConfig(LogConfig{Policy: []FlushPolicy{FlushAlways, FlushAlways, FlushInterval, FlushNever}[rng.IntN(4)]})
				case 2:
					must(t, setWALIO(e, []WALIO{WALBuffered, WALDirect}[rng.IntN(2)]))
				}
				before, _ := l.Positions()
				mustAppend(t, l, spec{size: 100})
				after, _ := l.Positions()
				if after != after.Ordered() || after.InFile < before.InFile {
					t.Fatalf("seed %d, step %d: positions %+v after %+v", seed, step, after, before)
				}
				recovered := w.killed().open(nil)
				survivor, _ := recovered.Log(l.id)
				if got, _ := survivor.Positions(); got.InFile < after.InFile {
					t.Fatalf("seed %d, step %d: %+v after a kill, %+v before it", seed, step, got, after)
				}
				must(t, recovered.Close())
			}
		}
	})
}
