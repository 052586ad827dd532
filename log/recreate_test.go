package log

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// A deletion that begins a new WAL file has the high watermarks queued behind it.
func TestHighWatermarkOfDeletedLogDoesNotCloseItsSuccessor(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{})
		l.NoteHighWatermark(1)
		late := item{data: e.highWatermarks.take(nil), noSync: true}
		must(t, e.DeleteLogs(l.id))
		synctest.Wait()
		must(t, e.queue.pushAll([]item{late}, true)) // it stays queued until the creation wakes the writer
		mustAppend(t, mustLog(t, e, l.id), spec{})
	})
}
