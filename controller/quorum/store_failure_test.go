package quorum

import (
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// These tests do not run in a bubble, because a failed store halts the goroutines of the Raft library.

func TestFailedStoreReturnsErrors(t *testing.T) {
	faults := env.NewFaultFS(env.NewMem())
	n := newTestNode(t, faults)
	q := ready(t, n.open())
	faults.Set(env.FaultHooks{VFSSync: func(string) error { return syscall.EIO }})
	failed := q.store.Set([]byte("key"), nil)
	faults.Set(env.FaultHooks{})
	_, read := q.store.Get([]byte("key"))
	for i, err := range []error{failed, read, q.store.GetLog(1, new(raft.Log)), q.store.DeleteRange(1, 1), <-n.fatal} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("call %d returned %v", i, err)
		}
	}
	local, remote := net.Pipe()
	defer remote.Close()
	(&inboundConn{q: q, conn: local}).status(frame{})
	if local.SetDeadline(time.Time{}) == nil { // fails on a closed connection
		t.Error("the node reports the position of a log that it cannot read")
	}
}

func TestFirstStartEndsAfterAnyFailedSync(t *testing.T) {
	for nth := int64(1); ; nth++ {
		disk := env.NewMem()
		faults := env.NewFaultFS(disk)
		var syncs atomic.Int64
		faults.Set(env.FaultHooks{VFSSync: func(string) error {
			if syncs.Add(1) == nth {
				return syscall.EIO
			}
			return nil
		}})
		q, err := Open(t.Context(), newTestNode(t, faults).options(bubble.Listen(t)))
		if err == nil {
			err = errors.Join(q.WaitReady(testContext(t)), q.Close())
		}
		if syncs.Load() < nth {
			if err != nil {
				t.Fatal(err)
			}
			if nth == 1 {
				t.Fatal("the first start made no sync that could fail")
			}
			return
		}
		if !errors.Is(err, syscall.EIO) && !errors.Is(err, errStoreFailed) {
			t.Errorf("sync %d failed, and the start returned %v", nth, err)
		}
		q = ready(t, newTestNode(t, disk.Crash(0, nil)).open())
		register(t, q, 1)
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
