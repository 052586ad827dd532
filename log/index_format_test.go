package log

import (
	"testing"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// releasedIndexFormat is the version of Pebble's files that the release before writes and can open.
const releasedIndexFormat = 24

func TestPreviousReleaseCanOpenIndex(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{n: 1})
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		if got := pebbledb.DB(rawIndex(e.index)).FormatMajorVersion(); got != releasedIndexFormat {
			t.Errorf("Pebble's format major version is %d: the release before can't open more than %d", got, releasedIndexFormat)
		}
	})
}
