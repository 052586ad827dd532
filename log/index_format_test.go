package log

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/pebbledb"
)

// releasedIndexFormat is the version of Pebble's files that the release before writes and can open.
const releasedIndexFormat = 24

func TestPreviousReleaseCanOpenIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{n: 1})
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		if got := pebbledb.DB(e.index.db).FormatMajorVersion(); got != releasedIndexFormat {
			t.Errorf("Pebble's format major version is %d: the release before can't open more than %d", got, releasedIndexFormat)
		}
	})
}
