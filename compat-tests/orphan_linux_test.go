package compat

import (
	"syscall"
	"testing"
	"time"
)

// Whoever starts a broker can have the kernel end it together with its parent. The broker executes itself again at its start, and that must not
// undo it. Whether it does can be a matter of chance, so there are several brokers.
func TestABrokerEndsWithItsParent(t *testing.T) {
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
