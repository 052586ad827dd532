package testwait

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/invariants"
)

// Bubble runs test in a new synctest bubble. Under the race detector, the process has one processor meanwhile: all timers of a bubble
// share one context of the detector, which crashes if two of them fire at once (https://go.dev/issue/78156).
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if invariants.Instrumented {
		bubbles.enter()
		defer bubbles.leave()
	}
	synctest.Test(t, test)
}

var bubbles runningBubbles

// runningBubbles keeps GOMAXPROCS at 1 while there are any.
type runningBubbles struct {
	mu         sync.Mutex
	count      int
	processors int // before the first one
}

func (b *runningBubbles) enter() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count++
	if b.count == 1 {
		b.processors = runtime.GOMAXPROCS(1)
	}
}

func (b *runningBubbles) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count--
	if b.count == 0 {
		runtime.GOMAXPROCS(b.processors)
	}
}

// Run is t.Run for a subtest in its own synctest bubble. A bubble can't contain subtests, so a table-driven test calls Run instead of
// Bubble.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Bubble(t, test) })
}

// Idle waits until all other goroutines of the caller's synctest bubble are blocked, and then requires condition to be true. No time
// passes, so a result that depends on a timer fails the test. what is a clause such as "the record is flushed".
func Idle(t testing.TB, what string, condition func() bool) {
	t.Helper()
	synctest.Wait()
	if !condition() {
		t.Fatalf("condition not met although all goroutines are idle: %s", what)
	}
}
