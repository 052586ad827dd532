package clustertest

import (
	"context"
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

// withContext gives the nodes of a test another context.
type withContext struct {
	*testing.T
	ctx context.Context
}

func (t withContext) Context() context.Context { return t.ctx }

func TestCanceledStartEndsAnIndexRebuild(t *testing.T) {
	t.Parallel()
	disk := env.NewFaultFS(env.NewMem())
	if err := errors.Join(unpack(disk, "testdata/holes-5075914f.tar.gz"), disk.RemoveAll("data/index")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	disk.Set(env.FaultHooks{ReadAt: func(string, int64) error {
		if _, err := disk.Size("data/index.rebuild"); err == nil {
			cancel()
		}
		return nil
	}})
	if _, err := tryNode(withContext{t, ctx}, disk); !errors.Is(err, context.Canceled) {
		t.Fatalf("the start returned %v", err)
	}
	n := startNode(t, disk)
	if r := n.LogDirs[0].Engine.Recovery(); !r.Rebuilt || r.Logs != 2 || n.LostRecords {
		t.Errorf("the next start: %+v, loss: %+v", r, n.LostRecords)
	}
}
