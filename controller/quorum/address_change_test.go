package quorum

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// The third voter is down, so each change needs the member whose replication it interrupts. The race detector checks
// that Raft does not read the address while it changes.
func TestAddressChangesDuringReplication(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		quorums := openThree(t)
		leader := leaderOf(t, quorums)
		register(t, leader, 1)
		moved := ready(t, quorums[leader.options.NodeID%3])
		if err := quorums[(leader.options.NodeID+1)%3].Close(); err != nil {
			t.Fatal(err)
		}
		leader.stream.addresses.set(string(moved.id), moved.options.Advertise)
		change, err := leader.membership.beginChange(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		defer change.end()
		for i := range 30 {
			name := fmt.Sprintf("t%d", i)
			var creating sync.WaitGroup
			creating.Go(func() {
				if err := createTopic(leader, testContext(t), name); err != nil {
					t.Error(err)
				}
			})
			start := time.Now()
			err := change.storeAddress(moved.id, raft.ServerAddress("alias-"+name))
			creating.Wait()
			if waited := time.Since(start); err != nil || waited > 10*commitTimeout {
				t.Fatalf("change %d took %v of virtual time: %v", i, waited, err)
			}
			awaitTopic(t, moved, name)
		}
	})
}

func TestAddressChangeEndsWithTheLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, moved := idlePair(t)
		change, err := leader.membership.beginChange(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		defer change.end()
		var changing sync.WaitGroup
		changing.Go(func() { _ = change.storeAddress(moved.id, "alias") }) // may succeed before the transfer
		synctest.Wait()
		leader.StepDown()
		start := time.Now()
		changing.Wait()
		if waited := time.Since(start); waited > time.Second {
			t.Errorf("the change outlived the leadership by %v of virtual time", waited)
		}
	})
}
