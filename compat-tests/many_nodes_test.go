package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// commandSays runs a command of the program until it succeeds and prints these lines.
func commandSays(t testing.TB, sys system, command string, lines ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("streambus %s says %q", command, lines), func() bool {
		out, err := streambus(t, sys, strings.Fields(command)...)
		for _, line := range lines {
			if !hasLine(out, line) {
				return false
			}
		}
		return err == nil
	})
}

// One node is a voter, four are non-voting members, and nodes 6 and 7 only follow the metadata events.
func TestBrokersOutsideQuorum(t *testing.T) {
	parallel(t)
	notKafka(t)
	first := startBroker(t)
	c := &cluster{t: t, nodes: []*broker{first}}
	for id := 2; id <= 7; id++ {
		b := prepareBroker(t, id, "--node-id", fmt.Sprint(id), "--join", c.nodes[id-2].cluster, "--set", "process.roles=broker")
		b.dir = filepath.Join(memoryDir(t), "data")
		b.start()
		c.nodes = append(c.nodes, b)
		if follows := strings.Contains(b.logText(), "following it as an observer"); follows != (id > 5) {
			t.Errorf("node %d follows: %v", id, follows)
		}
	}
	createTopic(t, c.node(7), "far", 1)
	commandSays(t, first, "partition move far:0 --to 6,7")
	producer, written := openClient(t, c, kgo.DefaultProduceTopic("far")), 0
	write := func() {
		t.Helper()
		if err := producer.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(written))).FirstErr(); err != nil {
			t.Fatal(err)
		}
		written++
	}
	write()
	c.node(6).kill9()
	write()
	c.node(7).kill9()
	c.node(7).start() // the node that it names with --join is down
	c.node(6).start()
	c.whole()
	commandSays(t, first, "cluster describe", "6 observer ...", "7 observer ...")
	commandSays(t, first, "cluster add-voter 7", "7 voter ...")
	c.restart(7)
	c.whole()
	write()
	read := 0
	for r := range records(t, c, "far", []int64{int64(written)}) {
		if string(r.Value) != fmt.Sprint(read) {
			t.Errorf("record %d is %q", read, r.Value)
		}
		read++
	}
	commandSays(t, first, "cluster drain 6")
	c.node(6).stop()
	commandSays(t, first, "cluster remove 6", "6 removed ...")
}
