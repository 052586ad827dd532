package node

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// startNode starts a node for a test of its private state, and stops it with the test. Other tests that need a node belong in
// internal/clustertest, whose harness this package cannot import.
func startNode(t *testing.T, fs env.FS, settings ...string) *Node {
	t.Helper()
	e := bubble.Env(t)
	e.FS = fs
	return startNodeIn(t, e, settings...)
}

func startNodeIn(t *testing.T, e env.Env, settings ...string) *Node {
	t.Helper()
	cfg, _, err := config.Load(config.Sources{Set: append([]string{
		"log.dirs=data", "listeners=PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0", "admin.listener=",
	}, settings...)})
	if err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), Options{Config: cfg, Env: e, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stopNode(t, n) })
	return n
}

func stopNode(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := n.Stop(ctx); err != nil {
		t.Errorf("stopping the node: %v", err)
	}
}
