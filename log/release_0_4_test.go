package log

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/index"
)

// Release 0.4.0 wrote the fixture, and lost power. It has sorted, sealed, unsealed and spare files, and these logs:
//
//  1. offsets 7 to 60, with leader epoch 2 from offset 50;
//  2. 60 values of three keys, compacted;
//  3. an aborted transaction, and one whose commit marker a rollback has removed;
//  4. deleted.
func TestDirectoryOfRelease040Opens(t *testing.T) {
	for _, loseIndex := range []bool{false, true} {
		dir, written := unpackRelease(t, "56cce988.tar.gz")
		machine := env.System()
		machine.Clock = env.NewFakeClock(written)
		if report, err := Verify(machine.FS, dir); err != nil || len(report.Problems) > 0 {
			t.Fatalf("verify: %v, %v", report.Problems, err)
		}
		if loseIndex {
			must(t, os.RemoveAll(filepath.Join(dir, index.DirName)))
		}
		for start := range 2 {
			d, err := OpenDirectory(machine, dir, 1)
			must(t, err)
			e, err := Open(Options{Directory: d, Env: machine, FileBytes: 16 << 10, ReserveBytes: -1})
			must(t, err)
			if rebuilt := e.Recovery().Rebuilt; rebuilt != (loseIndex && start == 0) {
				t.Errorf("start %d has rebuilt the index: %v", start, rebuilt)
			}
			checkLogsOfRelease040(t, e)
			closeEngine(t, e)
		}
	}
}

func checkLogsOfRelease040(t *testing.T, e *Engine) {
	t.Helper()
	if ids := e.Logs(); len(ids) != 3 || e.Holds(topic(4, 0)) {
		t.Fatalf("the logs are %v", ids)
	}
	plain, _ := e.Log(topic(1, 0))
	if ends := plain.Ends(); ends.Start != 7 || ends.Written != 61 || len(readAll(t, plain, 7, 1<<20)) != 54 {
		t.Errorf("the plain log has the ends %+v, or lacks records", ends)
	}
	if epoch, end := plain.EndOfEpoch(1); epoch != 1 || end != 50 {
		t.Errorf("epoch %d ends at %d", epoch, end)
	}
	compacted, _ := e.Log(topic(2, 0))
	want := map[string]string{"key0": "value57", "key1": "value58", "key2": "value59"}
	if values, records, _ := lastValues(t, compacted); !maps.Equal(values, want) || records != 3 {
		t.Errorf("the compacted log has %d records: %v", records, values)
	}
	transactional, _ := e.Log(topic(3, 0))
	wantAborted(t, 1)("the transactional log", transactional)
	wantStable(t, 3)("the transactional log", transactional)
}
