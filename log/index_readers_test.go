package log

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestIndexReadAfterCloseFails(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{n: 1, size: 100, text: "x"})
		closeEngine(t, e)

		_, scanErr := l.CleanedEnd(0, 1)
		_, getErr := e.index.EngineState()
		_, _, beforeErr := e.index.Before(l.id, 1)
		_, runsErr := e.index.RunsIn(nil)
		for i, err := range []error{scanErr, getErr, beforeErr, runsErr} {
			if !errors.Is(err, ErrClosed) {
				t.Errorf("read %d returned %v, want %v", i, err, ErrClosed)
			}
		}
	})
}
