package main

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestOfflinePartitionMakesDescriptionsIncomplete(t *testing.T) {
	t.Parallel()
	c, b := startEmbedded(t, embedded.Options{Nodes: 3})
	must(t, "", "topic", "create", "orders", "--replica-assignment=1,3", b)
	must(t, "a\nb\n", "produce", "orders", "--partition=0", b)
	must(t, "", "group", "reset-offsets", "g", "--topic=orders:0", "--to-earliest", "--execute", b)
	if err := c.Node(3).Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	flags := " --timeout=5s -b=" + c.Addrs()[0]
	testwait.Until(t, "the partition has no leader", func() bool {
		code, out, _ := call(t, "", strings.Fields("topic describe --unavailable-partitions"+flags)...)
		return code == exitClean && strings.Contains(out, "none")
	})
	for command, printed := range map[string]string{
		"group describe g":      "total lag 2\nthe total excludes 1 of 2 partitions", // although it has no committed offset
		"topic describe orders": "?", "topic describe orders -o json": `"end": null`, "partition list orders": "?", "partition describe orders:1": "?",
	} {
		code, out, stderr := call(t, "", strings.Fields(command+flags)...)
		if code != exitFailed || !strings.Contains(out, printed) || !strings.Contains(stderr, "no offsets for partition orders:1") {
			t.Errorf("streambus %s: exit code %d:\n%s%s", command, code, out, stderr)
		}
	}
	if out := must(t, "", strings.Fields("topic describe orders --unavailable-partitions"+flags)...); !strings.Contains(out, "partitions 2 ") {
		t.Errorf("the heading counts only the listed partitions:\n%s", out)
	}
	must(t, "", strings.Fields("partition list orders:0"+flags)...)
	expectFailure(t, "", "consume orders --until-end"+flags, "`streambus cluster health`")
}
