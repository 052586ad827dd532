package compat

import (
	"syscall"
	"testing"
	"time"
)

// The parent-death signal must survive the broker's re-exec at startup. Losing it is nondeterministic, so the test starts several brokers.
func TestBrokerExitsWithParent(t *testing.T) {
	notKafka(t)
	needTool(t, "setpriv")
	t.Parallel()
	for range 6 {
		b := newBroker(t)
		b.wrap = []string{"sh", "-c", `setpriv --pdeathsig KILL "$@" & wait`, "parent"}
		b.start()
		pid := b.pid()
		b.kill9() // the shell
		for began := time.Now(); b.ready() == nil; time.Sleep(20 * time.Millisecond) {
			if time.Since(began) > readyWithin {
				_ = syscall.Kill(pid, syscall.SIGKILL)
				t.Fatal("the broker has outlived its parent")
			}
		}
	}
}
