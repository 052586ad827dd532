package broker

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// advance moves the clock while the broker is idle, and waits for the timers that fire. The broker records times and re-arms timers after
// it has responded. If the clock moved during that, they would be late by d.
func advance(t testing.TB, clock *env.FakeClock, d time.Duration) {
	t.Helper()
	awaitIdle(t)
	clock.Advance(d)
	awaitIdle(t)
}

var blockedGoroutine = regexp.MustCompile(`^goroutine [^[]*\[(chan |select|sync\.|IO wait|sleep|coroutine)`)

// awaitIdle waits until all other goroutines of this module are blocked. It replaces synctest.Wait, which does not work with sockets. It
// sees the whole process, so parallel tests must not use it.
func awaitIdle(t testing.TB) {
	t.Helper()
	testwait.Until(t, "the broker is idle", func() bool {
		return !slices.ContainsFunc(otherGoroutines(), func(stack string) bool {
			return strings.Contains(stack, "streambus/") && !blockedGoroutine.MatchString(stack)
		})
	})
}

// otherGoroutines returns the stacks of all goroutines except the caller.
func otherGoroutines() []string {
	for size := 1 << 18; ; size *= 2 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return strings.Split(string(buf[:n]), "\n\n")[1:]
		}
	}
}
