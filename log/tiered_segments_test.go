package log

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// Malformed runs show whether a call reads them.
func TestBookmarkReadsOnlyNewRecords(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		l := mustLog(t, e, topic(1, 0))
		l.SetConfig(LogConfig{SegmentBytes: 1000})
		for range 35 {
			mustAppend(t, l, sized(t, 100, testTime))
			must(t, e.sealActive())
		}
		var mark Bookmark
		_, _, err := Carry(l).Complete(0, &mark)
		must(t, err)
		for _, last := range []offset{5, 15, 32} {
			must(t, pebbledb.DB(rawIndex(e.index)).Set(indexkey.OfOffset(nil, indexkey.Run, l.id, last), []byte{0xff}, pebble.NoSync))
		}
		mustAppend(t, l, sized(t, 100, testTime))
		reads := 0
		w.fault.Change(func(h *env.FaultHooks) { h.ReadAt = func(string, int64) error { reads++; return nil } })
		first, _, _, errFirst := Carry(l).SegmentEnd(0, &mark)
		active, _, _, errActive := Carry(l).SegmentEnd(30, &mark)
		segments, bytes, err := Carry(l).Complete(10, &mark)
		must(t, errors.Join(errFirst, errActive, err))
		if first != 10 || active != 36 || segments != 2 || bytes != 2000 || reads > 0 {
			t.Errorf("ends at %d and %d; %d segments of %d bytes; %d reads", first, active, segments, bytes, reads)
		}
	})
}
