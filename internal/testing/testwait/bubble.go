package testwait

import (
	"testing"
	"testing/synctest"
)

// Run is t.Run for a subtest in its own synctest bubble. A bubble can't contain subtests, so a table-driven test calls Run instead of
// synctest.Test.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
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
