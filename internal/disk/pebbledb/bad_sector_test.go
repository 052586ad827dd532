package pebbledb

import (
	"fmt"
	"io/fs"
	"log/slog"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

func TestCompactionBacksOffAfterABadSectorThatStays(t *testing.T) {
	f := newFailure()
	s := new(scheduler)
	o := &pebble.Options{Logger: logger{slog.New(slog.DiscardHandler), f}}
	newCorruption(f, Owner{Repair: func(string, error) bool { return false }}).listen(o, s)
	o.EventListener.BackgroundError(fmt.Errorf("compact: %w", &fs.PathError{Op: "read", Path: "000007.sst", Err: syscall.EIO}))
	if !s.backOff.Load() {
		t.Error("the compaction would be repeated at once")
	}
}
