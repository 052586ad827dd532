package compat

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// streambus runs a command of the program against a cluster.
func streambus(t testing.TB, sys system, args ...string) (string, error) {
	t.Helper()
	out, err := exec.Command(program, append(args, "-b", sys.bootstrap())...).CombinedOutput()
	t.Logf("streambus %s\n%s", strings.Join(args, " "), out)
	return string(out), err
}

// TestNodeDrainUnderLoad drains a node while two clients produce, consume and commit. The drain is rejected with three nodes, because all
// topics have three replicas, and succeeds with four. No client may see an error, and no record may be lost, duplicated or reordered.
func TestNodeDrainUnderLoad(t *testing.T) {
	parallel(t)
	notKafka(t)
	c := startThree(t, scenarioFlags...)
	var loads []*rollingLoad
	for _, name := range []string{"franz-go", "kafka-clients-4.4.0"} {
		loads = append(loads, newRollingLoad(t, c, clientNamed(t, name)))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, l := range loads {
		running.Go(func() { l.run(ctx) })
	}
	progress := func(when string) {
		t.Helper()
		for _, l := range loads {
			l.waitProgress(when, 2)
		}
	}
	progress("at first")
	if out, err := streambus(t, c, "cluster", "drain", "3"); err == nil || !strings.Contains(out, "nothing was moved") || !strings.Contains(out, "rolling-franz-go") {
		t.Errorf("draining one of three nodes: %v\n%s", err, out)
	}

	fourth := prepareBroker(t, 4, slices.Concat([]string{"--node-id", "4", "--join", c.nodes[0].cluster, "--set", "process.roles=broker"}, twoInSync, scenarioFlags)...)
	fourth.start()
	must := func(args ...string) string {
		t.Helper()
		out, err := streambus(t, c, args...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}
	eventually(t, "the fourth node is there", func() bool {
		seen, err := metadataOf(c.nodes[0].addr)
		return err == nil && len(seen.Brokers) == 4
	})
	must("cluster", "drain", "3", "--dry-run")
	must("cluster", "drain", "3")
	if n := replicasOn(t, c, 3); n != 0 {
		t.Errorf("node 3 has %d replicas", n)
	}
	progress("with a node drained")
	must("topic", "create", "after", "--partitions", "12", "--replication-factor", "3")
	c.restart(3)
	c.restart(1) // whichever leads the quorum, the cluster remembers
	must("topic", "create", "later", "--partitions", "12", "--replication-factor", "3")
	if n := replicasOn(t, c, 3); n != 0 {
		t.Errorf("node 3, which is drained, got %d replicas of new topics", n)
	}

	must("cluster", "undrain", "3")
	if plan := must("cluster", "balance", "--dry-run"); !strings.Contains(plan, "broker 3 has 0") {
		t.Errorf("no reason in the plan:\n%s", plan)
	}
	must("cluster", "balance")
	if again := must("cluster", "balance", "--dry-run"); !strings.Contains(again, "nothing to move") {
		t.Errorf("there is more to do after a plan was carried out:\n%s", again)
	}
	progress("balanced")
	must("cluster", "drain", "2", "--for-restart")
	c.restart(2)
	must("cluster", "undrain", "2")
	progress("after a restart")

	for _, l := range loads {
		close(l.enough)
	}
	for _, l := range loads {
		l.waitEnd()
	}
	for _, l := range loads {
		l.check()
	}
	c.verify()
	fourth.verify()
}

// replicasOn counts a node's replicas, as the metadata has them.
func replicasOn(t *testing.T, sys system, node int32) (n int) {
	t.Helper()
	topics, err := kadm.NewClient(openClient(t, sys)).ListTopicsWithInternal(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if slices.Contains(p.Replicas, node) {
			n++
		}
	})
	return n
}
