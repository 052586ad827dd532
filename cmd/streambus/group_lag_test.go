package main

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/embedded"
)

func TestLagNamesAnOfflinePartitionWithoutACommit(t *testing.T) {
	t.Parallel()
	c, b := startEmbedded(t, embedded.Options{Nodes: 3})
	must(t, "", "topic", "create", "orders", "--replica-assignment=1,3", b)
	must(t, "a\nb\n", "produce", "orders", "--partition=0", b)
	must(t, "", "group", "reset-offsets", "g", "--topic=orders:0", "--to-earliest", "--execute", b)
	if err := c.Node(3).Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	out := must(t, "", "group", "describe", "g", "--timeout=5s", "-b="+c.Addrs()[0])
	if !strings.Contains(out, "total lag 2\nthe total excludes 1 of 2 partitions") {
		t.Errorf("got\n%s", out)
	}
}
