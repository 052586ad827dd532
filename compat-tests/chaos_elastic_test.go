package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestChaosDuringClusterChanges runs the clients and checks of TestChaos on a cluster bootstrapped by the previous release. Each change is
// made once, with a node killed in the middle of it. With DURATION the changes are then mixed with all other faults.
func TestChaosDuringClusterChanges(t *testing.T) {
	notKafka(t)
	long := os.Getenv("DURATION") != ""
	if !long {
		t.Parallel() // a process has only one network of namespaces, which a long run needs
	}
	before := programBefore(t)
	r := startChaos(t, before, long)
	r.recovered("the start")
	r.install(r.program)
	r.changes = []fault{
		{"a node joins and leaves", r.joinAndLeave},
		{"a partition moves", r.movePartition},
		{"downgrade and upgrade", func() { r.install(before); r.install(r.program) }},
	}
	for _, f := range r.changes {
		r.cause(f)
	}
	if long {
		r.run()
	}
	r.finish()
}

// install gives one node after the other a program. Some are killed instead of stopped.
func (r *chaos) install(program string) {
	for _, id := range r.some(clusterNodes) {
		b := r.c.node(id)
		if r.rand.IntN(3) == 0 {
			b.kill9()
		} else {
			b.stop()
		}
		b.program = program
		b.start()
		r.c.healthy(chaosTopic)
	}
}

// disturbed kills a node while a command runs, and then gives the command again until it succeeds.
func (r *chaos) disturbed(command string) {
	r.seen.note("    %s", command)
	ended := make(chan struct{})
	defer func() { <-ended }()
	go func() {
		defer close(ended)
		_, _ = newCommands(r.t, r.c).run(command)
	}()
	time.Sleep(r.between(0, 600)) // anywhere in the change
	b := r.c.node(r.some(1)[0])
	b.kill9()
	b.start()
	<-ended
	commandSays(r.t, r.c, command)
}

// movePartition takes a replica away, so that it has to be copied again.
func (r *chaos) movePartition() {
	p, ids := r.rand.IntN(len(spread)), r.some(2)
	commandSays(r.t, r.c, fmt.Sprintf("partition move %s:%d --to %d,%d", chaosTopic, p, ids[0], ids[1]))
	r.disturbed(moveHome(p))
}

// moveHome is the command that gives a partition the replicas that it was created with.
func moveHome(p int) string {
	first := spread[p]
	return fmt.Sprintf("partition move %s:%d --to %d,%d,%d", chaosTopic, p, first, first%clusterNodes+1, (first+1)%clusterNodes+1)
}

// joinAndLeave drains a node to a fourth one, and that one back.
func (r *chaos) joinAndLeave() {
	b := prepareBroker(r.t, 4, "--node-id", "4", "--join", r.c.node(1).cluster, "--set", "process.roles=broker")
	b.dir = filepath.Join(memoryDir(r.t), "data")
	defer os.RemoveAll(b.dir)
	if r.net != nil {
		host := r.net.host(1)
		b.namespace, b.addr, b.cluster, b.admin = r.net.namespace(1), host+":9192", host+":9193", host+":9280"
	}
	b.start()
	id := r.some(1)[0]
	r.disturbed(fmt.Sprint("cluster drain --concurrent 30 ", id))
	commandSays(r.t, r.c, fmt.Sprint("cluster undrain ", id))
	r.disturbed("cluster drain --concurrent 30 4")
	b.stop()
	commandSays(r.t, r.c, "cluster remove 4")
	commandSays(r.t, r.c, "cluster undrain 4")
	for p := range spread {
		commandSays(r.t, r.c, moveHome(p))
	}
}
