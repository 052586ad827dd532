package log

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
)

// The producer's batch is still remembered, so no checkpoint follows the truncation: its record alone must reopen the transaction.
func TestRollbackReopensWithTheTruncation(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(rewriting), topic(1, 0))
		mustAppend(t, l, spec{n: 2})
		mustAppend(t, l, spec{pid: 7, txn: true})
		endTxn(t, l, kafkaproto.ControlCommit, 7, 0)
		_, err := l.PlanTruncation(3, nil)
		must(t, err)
		must(t, l.Truncate(3))
		acrossRestarts(t, w, l, wantStable(t, 2))
		must(t, l.e.sealActive())
		acrossRestarts(t, w, l, wantStable(t, 2))
		endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
		acrossRestarts(t, w, l, wantAborted(t, 1))
	})
}

func TestCompactionIsNotInstalledAroundRollback(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, installFirst := range []bool{true, false} {
			w := newWorld(t)
			e := w.open(rewriting)
			l, err := e.CreateLog(topic(1, 0), byKey)
			must(t, err)
			write(t, l, w.clock.Now(), "a", "kept", "b", "kept")
			write(t, l, w.clock.Now(), "a", "abandoned")
			must(t, e.sealActive())
			dirty, err := e.rewrite.cleaner.dirtyPart(l, w.clock.Now(), true)
			must(t, err)
			j := newJob(e, catalog.JobClean, false)
			tasks, err := j.clean(dirty)
			must(t, err)
			file, err := j.write(tasks, dirty.dirty)
			must(t, err)
			install := func() {
				if err := j.install([]*sortedFile{file}); !errors.Is(err, errStop) {
					t.Errorf("install (before the truncation: %v): %v, want it cancelled", installFirst, err)
				}
			}

			resume, err := l.PauseCompaction()
			must(t, err)
			if installFirst {
				install()
				mustClean(t, e)
			}
			must(t, l.Truncate(2))
			resume()
			if !installFirst {
				install()
			}
			acrossRestarts(t, w, l, func(when string, l *Log) {
				if values, _, _ := lastValues(t, l); values["a"] != "kept" {
					t.Errorf("%s: the log has %v", when, values)
				}
			})

			write(t, l, w.clock.Now(), "a", "new")
			must(t, e.sealActive())
			mustClean(t, e)
			if _, records, _ := lastValues(t, l); records != 2 {
				t.Errorf("%d records after compaction has resumed, want 2", records)
			}
		}
	})
}
