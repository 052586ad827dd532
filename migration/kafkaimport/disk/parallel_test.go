package disk

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestParallelCallsStopAfterAnError(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		errRead := errors.New("read failed")
		var started atomic.Int32
		fail := make(chan struct{})
		finish := make(chan struct{})
		result := make(chan error, 1)
		go func() {
			result <- inParallel(10*workers, func(i int) error {
				started.Add(1)
				if i == 3 {
					<-fail
					return errRead
				}
				<-finish
				return nil
			})
		}()
		synctest.Wait()
		close(fail)
		synctest.Wait()
		if len(result) != 0 {
			t.Error("inParallel returned while calls were running")
		}
		close(finish)
		if err := <-result; !errors.Is(err, errRead) || started.Load() != workers {
			t.Errorf("error %v after %d calls, want %v after %d", err, started.Load(), errRead, workers)
		}
	})
}
