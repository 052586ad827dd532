// Package testwait polls for a condition that another goroutine or process is about to make true. Only tests import it.
//
// Prefer a synctest bubble and Idle, which also shows that something does not happen. In a bubble, Until polls in virtual time: use it
// there only if the condition depends on timers.
//
// Outside a bubble, show that something does not happen by waiting for a later event that proves the code has had its chance, such as
// a sentinel record or another round of a loop, and assert afterwards.
package testwait

import (
	"testing"
	"time"
)

const (
	// timeout only ends a test that hangs. It is long enough for an overloaded machine under the race detector.
	timeout = 2 * time.Minute

	minInterval = 100 * time.Microsecond
	maxInterval = 50 * time.Millisecond
)

// Until returns when condition is true. On a timeout it fails the test with what, a clause such as "the follower is in the ISR".
func Until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	if !poll(condition) {
		t.Fatalf("timed out after %v waiting until %s", timeout, what)
	}
}

// NoError returns when attempt succeeds. On a timeout it fails the test with the last error.
func NoError(t testing.TB, attempt func() error) {
	t.Helper()
	var err error
	succeeds := func() bool {
		err = attempt()
		return err == nil
	}
	if !poll(succeeds) {
		t.Fatalf("still failing after %v: %v", timeout, err)
	}
}

// poll reports whether condition became true within the timeout. The interval grows with the time waited, so a short wait ends
// promptly and a long one costs little CPU. An expensive condition is polled less often.
func poll(condition func() bool) bool {
	start := time.Now()
	for {
		waited := time.Since(start)
		if condition() {
			return true
		}
		if waited >= timeout {
			return false
		}
		cost := time.Since(start) - waited
		time.Sleep(min(max(minInterval, waited/100, cost), maxInterval))
	}
}
