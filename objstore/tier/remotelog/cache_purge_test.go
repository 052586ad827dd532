package remotelog

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestOnlyDeletedRecordsLeaveTheCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const deadline = 10 * time.Second
		w, _ := oneObjectWorld(t, true, func(o *Options) {
			o.DeletionDeadline = deadline
			o.ChunkMemoryBytes = 1 // so that the chunks are on disk
		})
		w.read(0, 1<<20)
		expect := func(when string, files int) {
			t.Helper()
			time.Sleep(deadline)
			if names, err := w.fs.List(w.c.o.Dir); err != nil || len(names) != files {
				t.Fatalf("%s: the cache has %v, want %d files; error %v", when, names, files, err)
			}
		}
		expect("without a deletion", 3)
		must(t, w.log.AdvanceStart(1))
		expect("after the first record was deleted", 2)
		w.lead.Close()
		expect("after the log was deleted", 0)
	})
}
