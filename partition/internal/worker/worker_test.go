package worker

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestWhenCallsBegin(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		script func(w *Worker, cancel func())
		want   []time.Duration // each call takes one second
	}{
		"wakes during a call share the next one": {func(w *Worker, _ func()) {
			w.Wake()
			synctest.Wait()
			w.Wake()
			w.Wake()
		}, []time.Duration{0, s}},
		"a pending delay is not extended": {func(w *Worker, _ func()) {
			w.WakeAfter(5 * s)
			time.Sleep(3 * s)
			w.WakeAfter(5 * s)
		}, []time.Duration{5 * s}},
		"an earlier call satisfies a delay": {func(w *Worker, _ func()) {
			w.WakeAfter(5 * s)
			w.Wake()
		}, []time.Duration{0}},
		"a delay outlasts the call in progress": {func(w *Worker, _ func()) {
			w.Wake()
			synctest.Wait()
			w.WakeAfter(5 * s)
		}, []time.Duration{0, 5 * s}},
		// After a shutdown every command fails at once, so retries would never end.
		"no call follows the end of the context": {func(w *Worker, cancel func()) {
			w.Wake()
			synctest.Wait()
			w.Wake()
			w.WakeAfter(5 * s)
			cancel()
			w.Close()
			w.Wake()
		}, []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				start := time.Now()
				var calls []time.Duration
				var w Worker
				w.Init(ctx, env.System().Clock, func() {
					calls = append(calls, time.Since(start))
					time.Sleep(s)
				})
				c.script(&w, cancel)
				time.Sleep(time.Minute)
				cancel()
				w.Close()
				if !slices.Equal(calls, c.want) {
					t.Errorf("calls began at %v, want %v", calls, c.want)
				}
			})
		})
	}
}

func TestCloseWaitsForTheCallInProgress(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		finished := false
		var w Worker
		w.Init(ctx, env.System().Clock, func() {
			time.Sleep(time.Second)
			finished = true
		})
		w.Wake()
		synctest.Wait()
		cancel()
		w.Close()
		if !finished {
			t.Error("Close returned during a call")
		}
	})
}
