package coalesce

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestCallersDuringARunShareTheNext(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var all sync.WaitGroup
		var returned atomic.Int32
		finish := make(chan struct{})
		g := Group{Work: func() { <-finish }, Go: all.Go}
		for range 4 {
			all.Go(func() {
				g.Wait(t.Context())
				returned.Add(1)
			})
			synctest.Wait()
		}
		for run, want := range []int32{1, 4} {
			finish <- struct{}{}
			synctest.Wait()
			if got := returned.Load(); got != want {
				t.Errorf("%d callers returned after run %d, want %d", got, run, want)
			}
		}
		all.Wait()
	})
}
