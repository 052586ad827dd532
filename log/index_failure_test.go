package log

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/stored"
)

// Closing the last iterator of an old version takes the mutex that Pebble holds when it finds a fatal error.
func TestIndexFailureReleasesReaders(t *testing.T) {
	w := newWorld(t)
	e := w.open(manual)
	l := mustLog(t, e, topic(1, 0))
	mustAppend(t, l, spec{n: 1, size: 10})
	must(t, e.sealActive())
	err := e.index.AllRuns(func(tp, *stored.Run) (bool, error) {
		mustAppend(t, l, spec{n: 1, size: 10})
		must(t, e.sealActive())
		mustAppend(t, l, spec{n: 1, size: 10})
		flush(t, e)
		w.fault.Set(env.FaultHooks{VFSWrite: func(name string) error {
			if strings.Contains(name, "MANIFEST") {
				return syscall.EIO
			}
			return nil
		}})
		if e.sealActive() == nil {
			t.Error("the file was sealed without a MANIFEST")
		}
		// sealActive returns when the engine has failed, which is just before its index does.
		testwait.Until(t, "the index has failed", func() bool {
			_, err := e.index.EngineState()
			return err != nil
		})
		return false, nil
	})
	_, later := e.index.EngineState()
	for call, err := range map[string]error{"the open scan": err, "a later read": later, "Close": e.Close()} {
		if !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
			t.Errorf("%s returned %v", call, err)
		}
	}

	e = w.crashed(false).open(manual)
	l, _ = e.Log(topic(1, 0))
	if got := len(readAll(t, l, 0, 1<<20)); got != 3 || e.Recovery().Rebuilt {
		t.Errorf("after a restart: %d batches of 3, %+v", got, e.Recovery())
	}
}
