package log

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// A malformed run shows whether a check reads it.
func TestRetentionThatDeletesNothingReadsTheFirstSegmentOnce(t *testing.T) {
	t.Parallel()
	const runs, batchBytes = 30, 400
	for name, limit := range map[string]LogConfig{
		"time": {RetentionTime: time.Hour, RetentionBytes: -1},
		"size": {RetentionTime: -1, RetentionBytes: (runs - 1) * batchBytes},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { manual(o); o.indexLimits = index.Limits{SectionRuns: 16, ChangeRuns: 100} })
			l := mustLog(t, e, topic(1, 0))
			for i := range runs {
				mustAppend(t, l, sized(t, batchBytes, testTime.Add(time.Duration(i)*time.Minute)))
				must(t, e.sealActive())
			}
			limit.Delete = true
			limit.SegmentBytes = 10 * batchBytes
			l.SetConfig(limit)
			l.NoteHighWatermark(runs)
			l.Size() // asks for a summary
			finishUpkeep(t, e)
			for i, malformed := range []offset{20, 2} {
				must(t, pebbledb.DB(rawIndex(e.index)).Set(indexkey.OfOffset(nil, indexkey.Run, l.id, malformed), []byte{0xff}, pebble.NoSync))
				start := e.maintenance.newStart(l, testTime.Add(time.Duration(61+4*i)*time.Minute))
				if read := e.Stats().IndexCorrupt; read || start != -1 {
					t.Errorf("by %s: start %d; run %d was read: %v", name, start, malformed, read)
				}
				for range 4 {
					mustAppend(t, l, sized(t, batchBytes, testTime.Add(time.Hour)))
				}
			}
		})
	}
}
