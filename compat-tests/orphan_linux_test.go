package compat

import (
	"runtime"
	"syscall"
	"testing"
	"time"
)

// Whoever starts a broker can have the kernel end it together with the thread that started it. The broker executes itself again at its start,
// and that must not undo it. Whether it did was a matter of chance, so there are several brokers.
func TestABrokerEndsWithItsParent(t *testing.T) {
	notKafka(t)
	t.Parallel()
	for range 6 {
		b, started, end := newBroker(t), make(chan struct{}), make(chan struct{})
		var parent func()
		parent = func() {
			runtime.LockOSThread()                    // so the thread ends with the goroutine
			if syscall.Gettid() == syscall.Getpid() { // the main thread never ends
				defer runtime.UnlockOSThread()
				go parent()
				<-end
				return
			}
			defer func() { <-end }()
			defer close(started)
			b.exec()
		}
		go parent()
		<-started
		b.waitReady(readyWithin)
		close(end)
		select {
		case <-b.exited:
		case <-time.After(readyWithin):
			t.Fatal("the broker has outlived its parent")
		}
	}
}
