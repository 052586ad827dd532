package compat

import (
	"testing"
	"time"
)

// waitTimeout only ends a test that hangs. It is long enough for an overloaded machine.
//
// A timeout of the broker or the client can satisfy a condition for the wrong reason, such as a transaction that expires instead of
// being aborted. Set that timeout above waitTimeout, or use eventuallyWithin.
const waitTimeout = 3 * time.Minute

const pollInterval = 50 * time.Millisecond

// eventually returns when condition is true. On a timeout it fails the test with what, a clause such as "the follower is in the ISR".
func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	eventuallyWithin(t, waitTimeout, what, condition)
}

// eventuallyWithin is for a timeout that is part of the assertion, and for full-size tests that need more than waitTimeout.
func eventuallyWithin(t testing.TB, timeout time.Duration, what string, condition func() bool) {
	t.Helper()
	if !pollUntil(timeout, condition) {
		t.Fatalf("timed out after %v waiting until %s", timeout, what)
	}
}

// eventuallySucceeds returns when attempt succeeds. On a timeout it fails the test with the last error.
func eventuallySucceeds(t testing.TB, attempt func() error) {
	t.Helper()
	var err error
	succeeds := func() bool {
		err = attempt()
		return err == nil
	}
	if !pollUntil(waitTimeout, succeeds) {
		t.Fatalf("still failing after %v: %v", waitTimeout, err)
	}
}

// pollUntil reports whether condition became true in time. The interval doubles up to pollInterval, so a short wait ends promptly.
func pollUntil(timeout time.Duration, condition func() bool) bool {
	deadline := time.Now().Add(timeout)
	for interval := 5 * time.Millisecond; !condition(); interval = min(2*interval, pollInterval) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(interval)
	}
	return true
}

// pauseForKafka gives Apache Kafka time to apply an admin request, which it does after the response. Any request that could detect the
// change is itself under test. Against StreamBus it returns at once: a single node must apply the change before it responds.
func pauseForKafka(d time.Duration) {
	if againstKafka {
		time.Sleep(d)
	}
}
