package log

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
)

// logWithUnwrittenEpoch has offsets 0 to 3 in epoch 1. Epoch 5 begins at offset 4, but the disk was full when its record was due.
func logWithUnwrittenEpoch(t *testing.T) *Log {
	w := newWorld(t)
	e := w.open(manual)
	l := mustLog(t, e, topic(1, 0))
	for range 4 {
		mustAppend(t, l, spec{leader: 1})
	}
	w.fault.Set(env.FaultHooks{WriteVAt: func(string, int64, int) (int, error) { return 0, syscall.ENOSPC }})
	l.AssignEpoch(5, 4)
	if err := e.waitWritten(item{data: format.AppendControlInt(nil, format.CtlHigh, l.id, 0)}); !errors.Is(err, ErrFull) {
		t.Fatalf("write to a full disk: %v", err)
	}
	w.fault.Set(env.FaultHooks{})
	synctest.Wait()
	must(t, e.waitWritten(item{data: format.AppendControlInt(nil, format.CtlHigh, l.id, 0)}))
	e.disk.check()
	return l
}

func TestUnwrittenEpochDoesNotClaimRecordsOfAnEarlierOne(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, truncateTo := range []offset{2, 4, 100} {
			l := logWithUnwrittenEpoch(t)
			must(t, l.Truncate(truncateTo))
			if epoch, _ := l.LatestEpoch(); truncateTo <= 4 && epoch != 1 {
				t.Errorf("after a truncation to %d, the latest epoch is %d", truncateTo, epoch)
			}
			for next := l.Ends().Written; next < 6; next++ {
				mustAppend(t, l, spec{follower: true, base: next, leader: 2})
			}
			if epoch := l.LastRecordEpoch(); epoch != 2 {
				t.Errorf("after a truncation to %d, records of epoch 2 count as epoch %d", truncateTo, epoch)
			}
		}
	})
}
