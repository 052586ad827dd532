package quorum

import (
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestAbandonedFutureEndsAtClose(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		config := raft.DefaultConfig()
		config.LocalID = "1"
		config.LogOutput = io.Discard
		store := raft.NewInmemStore()
		_, transport := raft.NewInmemTransport("")
		r, err := raft.NewRaft(config, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Shutdown().Error(); err != nil {
			t.Fatal(err)
		}
		closing := make(chan struct{})
		close(closing)
		for range 40 { // raft queues about half of them, and never completes those
			if err := awaitFuture(r.VerifyLeader(), closing); !errors.Is(err, raft.ErrRaftShutdown) {
				t.Fatal(err)
			}
		}
	})
}
