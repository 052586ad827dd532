package testwait

import (
	"runtime/pprof"
	"strings"
)

// LeakedGoroutines returns the stacks of the process's goroutines that can never resume, or "". It runs a garbage collection. It misses
// a goroutine that waits for a timer, for I/O or for something that is still reachable, so it does not replace counting them.
func LeakedGoroutines() string {
	leaks := pprof.Lookup("goroutineleak")
	var stacks strings.Builder
	_ = leaks.WriteTo(&stacks, 1) // a Builder cannot fail
	if leaks.Count() == 0 {
		return ""
	}
	return stacks.String()
}
