package log

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/stored"
)

// destroyFrames overwrites the WAL from the end of one entry to the end of a later one.
func destroyFrames(t *testing.T, w *world, after, through stored.Entry) {
	t.Helper()
	from := int64(after.Pos + after.Length)
	overwriteWAL(t, w, after.File, from, bytes.Repeat([]byte{0xff}, int(int64(through.Pos+through.Length)-from)))
}

// replicateDurably is appendDurably for a follower.
func replicateDurably(t *testing.T, l *Log, epoch kafkaproto.LeaderEpoch) stored.Entry {
	t.Helper()
	mustAppend(t, l, spec{size: 100, follower: true, base: l.Ends().Next, leader: epoch})
	flush(t, l.e)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unsealed.entries[len(l.unsealed.entries)-1]
}

func TestCheckpointDoesNotHideLostRecords(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l, complete := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		appendDurably(t, complete, 100)
		kept, lost := appendDurably(t, l, 100), appendDurably(t, l, 100)
		writeCheckpoint(t, l)
		writeCheckpoint(t, complete)
		appendDurably(t, l, 100)
		appendDurably(t, complete, 100)
		w = w.crashed(false)
		destroyFrames(t, w, kept, lost)

		for _, options := range []func(*Options){repairing(l.id, complete.id), largeWALFiles} {
			e = w.open(options)
			if at, ok := mustLog(t, e, l.id).FirstHole(); !ok || at != lost.Base {
				t.Errorf("hole at %d (%v), want one at %d", at, ok, lost.Base)
			}
			if got := e.opts.Directory.InDoubt(); !slices.Equal(got, []tp{l.id}) {
				t.Errorf("in doubt: %v", got)
			}
			closeEngine(t, e)
		}
	})
}

// The lost frames are a truncation and the record that replaced the removed one, so the offsets show no gap.
func TestLostTruncationLeavesAHoleInAReplicatedLog(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		diverged, steady, only := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0)), mustLog(t, e, topic(3, 0))
		replicateDurably(t, steady, 1)
		replicateDurably(t, only, 1)
		replicateDurably(t, diverged, 1)
		uncommitted := replicateDurably(t, diverged, 1)
		must(t, diverged.Truncate(uncommitted.Base))
		replacement := replicateDurably(t, diverged, 2)
		next := replicateDurably(t, diverged, 2)
		replicateDurably(t, steady, 1)
		replicateDurably(t, steady, 2)
		replicateDurably(t, only, 2)
		w = w.crashed(false)
		destroyFrames(t, w, uncommitted, replacement)

		refetching := func(o *Options) {
			repairing(only.id)(o)
			o.Refetch = true
		}
		for _, options := range []func(*Options){refetching, largeWALFiles} {
			e = w.open(options)
			if at, ok := mustLog(t, e, diverged.id).FirstHole(); !ok || at != next.Base {
				t.Errorf("hole at %d (%v), want one at %d", at, ok, next.Base)
			}
			for _, id := range []tp{steady.id, only.id} {
				if at, ok := mustLog(t, e, id).FirstHole(); ok {
					t.Errorf("log %s has a hole at %d", id, at)
				}
			}
			closeEngine(t, e)
		}
		// The follower's next fetch then names the old epoch, whose end the leader corrects.
		l := mustLog(t, w.open(largeWALFiles), diverged.id)
		must(t, l.Truncate(next.Base))
		if _, hole := l.FirstHole(); hole || l.LastRecordEpoch() != 1 {
			t.Errorf("after the truncation: hole %v, last epoch %d", hole, l.LastRecordEpoch())
		}
	})
}

func TestCheckpointDoesNotHideALostTruncation(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l := mustLog(t, e, topic(1, 0))
		replicateDurably(t, l, 1)
		uncommitted := replicateDurably(t, l, 1)
		must(t, l.Truncate(uncommitted.Base))
		replacement := replicateDurably(t, l, 2)
		writeCheckpoint(t, l)
		replicateDurably(t, l, 2)
		w = w.crashed(false)
		destroyFrames(t, w, uncommitted, replacement)
		if at, ok := mustLog(t, w.open(acceptingCorruption), l.id).FirstHole(); !ok || at != uncommitted.Base {
			t.Errorf("hole at %d (%v), want one at %d", at, ok, uncommitted.Base)
		}
	})
}

func TestReplayedTruncationRemovesAHoleForGood(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l := mustLog(t, e, topic(1, 0))
		kept, lost := replicateDurably(t, l, 1), replicateDurably(t, l, 1)
		replicateDurably(t, l, 1)
		must(t, l.Truncate(lost.Base))
		replicateDurably(t, l, 2)
		replicateDurably(t, l, 2)
		w = w.crashed(false)
		destroyFrames(t, w, kept, lost)
		for start, options := range []func(*Options){acceptingCorruption, largeWALFiles} {
			e = w.open(options)
			if at, ok := mustLog(t, e, l.id).FirstHole(); ok {
				t.Errorf("start %d: hole at %d", start, at)
			}
			closeEngine(t, e)
		}
	})
}

func TestVerifyReportsLogsInDoubt(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l := mustLog(t, e, topic(1, 0))
		appendDurably(t, l, 100)
		must(t, e.opts.Directory.SetInDoubt([]tp{l.id}))
		report, err := Verify(w.crashed(false).mem, testDir)
		must(t, err)
		if len(report.Problems) != 1 || !strings.Contains(report.Problems[0].Error(), l.id.String()) {
			t.Errorf("problems: %v", report.Problems)
		}
	})
}
