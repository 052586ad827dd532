package compat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const reassignTool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"

// TestReassignPartitionsMovesBetweenNodes has kafka-reassign-partitions plan a move, begin it with a throttle, cancel it, and carry it
// out, while a producer writes.
func TestReassignPartitionsMovesBetweenNodes(t *testing.T) {
	parallel(t)
	needJava(t)
	c := startThree(t, "--set", "min.insync.replicas=1")
	x := startTools(t, c)
	file := func(name, text string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	x.run(t, tool("TopicCommand --create --topic moved --replica-assignment 1:2,2:1"))
	settle(t, c, "moved")
	load := startNumbers(t, c, "moved", 2)
	load.atLeast(30_000) // more than one fetch brings, so that the throttle holds up both

	topics := file("topics", `{"version":1,"topics":[{"topic":"moved"}]}`)
	if out := x.run(t, tool(reassignTool+" --generate --broker-list 2,3 --topics-to-move-json-file", topics), "Current partition replica assignment"); !strings.Contains(out, `"replicas":[3,2]`) {
		t.Errorf("no replicas on 3 and 2 are planned:\n%s", out)
	}
	plan := file("plan", `{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[3,2]},{"topic":"moved","partition":1,"replicas":[3,2]}]}`)
	x.run(t, tool(reassignTool+" --execute --throttle 1000 --reassignment-json-file", plan), "Successfully started partition reassignments for moved-0,moved-1")
	x.run(t, tool(reassignTool+" --verify --reassignment-json-file", plan), "Reassignment of partition moved-0 is still in progress.", "Reassignment of partition moved-1 is still in progress.")
	x.run(t, tool(reassignTool+" --list"), "Current partition reassignments:", "moved-0: replicas: 3,2,1. adding: 3. removing: 1.")
	x.run(t, tool("TopicCommand --describe --topic moved"), "Topic: moved Partition: 0 Leader: 1 Replicas: 3,2,1 Isr: 1,2 Adding Replicas: 3 Removing Replicas: 1...")
	x.run(t, tool(reassignTool+" --cancel --reassignment-json-file", plan), "Successfully cancelled partition reassignments for: moved-0,moved-1")
	x.run(t, tool(reassignTool+" --list"), "No partition reassignments found.")

	x.run(t, tool(reassignTool+" --execute --reassignment-json-file", plan), "Successfully started partition reassignments for moved-0,moved-1")
	x.soon(t, tool(reassignTool+" --verify --reassignment-json-file", plan), "Reassignment of partition moved-0 is completed.", "Reassignment of partition moved-1 is completed.")
	x.soon(t, tool("TopicCommand --describe --topic moved"), "Topic: moved Partition: 0 Leader: 3 Replicas: 3,2 Isr: ...", "Topic: moved Partition: 1 Leader: 2 Replicas: 3,2 Isr: ...")
	load.stop()
	out := x.run(t, tool("LogDirsCommand --describe --topic-list moved --broker-list 1"))
	if strings.Contains(out, `"partition":"moved-`) {
		t.Errorf("node 1 has replicas still:\n%s", out)
	}
}

// numbers is a producer that writes 0, 1, 2... to each partition, one after the other, until it is stopped.
type numbers struct {
	t      *testing.T
	sys    system
	topic  string
	acked  []int // numbers of each partition; guarded by the send that is under way
	rounds chan int
	end    context.CancelFunc
	ended  chan struct{}
	worst  time.Duration
}

func startNumbers(t *testing.T, sys system, topic string, partitions int) *numbers {
	ctx, cancel := context.WithCancel(t.Context())
	n := &numbers{t: t, sys: sys, topic: topic, acked: make([]int, partitions), rounds: make(chan int, 1), end: cancel, ended: make(chan struct{})}
	client := openClient(t, sys, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	go func() {
		defer close(n.ended)
		for round := 0; ctx.Err() == nil; round++ {
			const batch = 50
			var list []*kgo.Record
			for i := range batch * partitions {
				p := i % partitions
				list = append(list, &kgo.Record{Topic: topic, Partition: int32(p), Value: numberedOf(p, n.acked[p]+i/partitions)})
			}
			began := time.Now()
			if err := client.ProduceSync(t.Context(), list...).FirstErr(); err != nil {
				t.Errorf("round %d: %v", round, err)
				return
			}
			n.worst = max(n.worst, time.Since(began))
			for p := range partitions {
				n.acked[p] += batch
			}
			select {
			case <-n.rounds:
			default:
			}
			n.rounds <- (round + 1) * batch
		}
	}()
	return n
}

func numberedOf(partition, n int) []byte {
	filler := make([]byte, 200) // incompressible, because throttles count stored bytes
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, partition, n))).Read(filler)
	return append(fmt.Appendf(nil, "%d/%d ", partition, n), filler...)
}

// atLeast waits until each partition has so many numbers.
func (n *numbers) atLeast(count int) {
	n.t.Helper()
	for {
		select {
		case got := <-n.rounds:
			if got >= count {
				return
			}
		case <-n.ended:
			n.t.Fatal("the producer has ended")
		}
	}
}

// stop ends the producer, and reads everything back: each number is there once and in order.
func (n *numbers) stop() {
	n.t.Helper()
	n.end()
	<-n.ended
	ends := make([]int64, len(n.acked))
	for p, count := range n.acked {
		ends[p] = int64(count)
	}
	next := make([]int, len(n.acked))
	for r := range records(n.t, n.sys, n.topic, ends) {
		if want := numberedOf(int(r.Partition), next[r.Partition]); !bytes.Equal(r.Value, want) {
			n.t.Fatalf("partition %d has %.20q at %d, want %.20q", r.Partition, r.Value, r.Offset, want)
		}
		next[r.Partition]++
	}
	n.t.Logf("%v numbers, the slowest round took %v", n.acked, n.worst)
}
