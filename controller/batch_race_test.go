//go:build race

package controller

import (
	"sync"
	"testing"
)

// An event may be part of an image that other goroutines read. Only the race detector sees a write of the same value, so
// this test exists only in its builds, which `make race` runs.
func TestEncodingOnlyReads(t *testing.T) {
	var encoding sync.WaitGroup
	for range 2 {
		encoding.Go(func() {
			for _, g := range goldenEvents {
				Batch{Epoch: 1, Base: 2, Events: []Event{g.event}, level: g.level}.Encode(nil)
			}
		})
	}
	encoding.Wait()
}
