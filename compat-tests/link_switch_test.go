package compat

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fewCoordinators keeps the logs few that every switch waits for.
var fewCoordinators = []string{"--set", "offsets.topic.num.partitions=6", "--set", "transaction.state.log.num.partitions=3"}

func pairWith(t testing.TB, source, standby system, flags string) {
	t.Helper()
	mustAt(t, standby, fmt.Sprintf("link create pair --from %s --back %s %s", source.bootstrap(), standby.bootstrap(), flags))
}

// awaitInSync is cluster.whole for a standby.
func awaitInSync(t testing.TB, c *cluster) {
	t.Helper()
	eventually(t, "all replicas are in sync", func() bool {
		out, _ := commandAt(c, "cluster describe")
		return strings.Contains(squeeze(out), "under-replicated 0")
	})
}

// linkRounds is how often something is done: 30 times in full, or as LINK_ROUNDS says.
func linkRounds() int {
	rounds := 1
	if full {
		rounds = 30
	}
	fmt.Sscan(os.Getenv("LINK_ROUNDS"), &rounds)
	return rounds
}

// Clients bootstrap from the first cluster only. None may see an error (but see failsSends), and each record is written and consumed once.
// With COMPAT_FULL, a switch stalls a producer for less than a second and a member for less than five. LINK_CLIENTS is a comma-separated
// list of the clients to run.
func TestClientsSurviveSwitches(t *testing.T) {
	notKafka(t)
	a, b := startThree(t, scenarioFlags...), startThree(t, scenarioFlags...)
	clients := allClients(t)
	if !full {
		clients = []client{clientNamed(t, "franz-go"), clientNamed(t, "kafka-clients-4.4.0"), clientNamed(t, "confluent-kafka")}
	}
	if names := os.Getenv("LINK_CLIENTS"); names != "" {
		clients = slices.DeleteFunc(allClients(t), func(c client) bool { return !slices.Contains(strings.Split(names, ","), c.Name) })
	}
	ctx, cancel := context.WithCancel(t.Context())
	var loads []*rollingLoad
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, c := range clients {
		loads = append(loads, newRollingLoad(t, a, c))
	}
	for _, l := range loads {
		l.switched = true
		running.Go(func() { l.run(ctx) })
	}
	var steady steadyClients
	if full {
		steady = startSteadyClients(ctx, t, a, &running)
	}
	createTopic(t, a, "payments", 1)
	pairWith(t, a, b, "")
	// After REBOOTSTRAP_REQUIRED on its coordinator's connection, the consumer of Java 4.4.0 never uses that connection again, nor closes it.
	hello := &kmsg.ApiVersionsRequest{Version: 5, ClientSoftwareName: "test", ClientSoftwareVersion: "1", ClusterID: kmsg.StringPtr(describeLink(t, a).Peer), NodeID: 1}
	if code := openWire(t, a.node(1).addr).must(t, hello).(*kmsg.ApiVersionsResponse).ErrorCode; code != 0 {
		t.Errorf("a client that knows the other cluster's id gets error %d", code)
	}
	awaitProgress(loads, "at first")
	write := produceRequest("payments", 0, recordBatch([]byte("refused")))
	write.Version = 12
	eventually(t, "the standby's refusal names the leader", func() bool {
		refusal := openWire(t, b.node(1).addr).must(t, write).(*kmsg.ProduceResponse)
		return slices.ContainsFunc(refusal.Brokers, func(at kmsg.ProduceResponseBroker) bool {
			return at.NodeID == refusal.Topics[0].Partitions[0].CurrentLeader.LeaderID && fmt.Sprint(at.Host, ":", at.Port) == a.node(at.NodeID).addr
		})
	})
	for _, c := range []*cluster{a, b} {
		w := openWire(t, c.node(2).addr)
		running.Go(func() { watchPartitions(ctx, t, w, "payments") })
	}
	for _, l := range loads {
		l.mu.Lock()
		l.slowest = 0
		l.mu.Unlock()
	}
	switches, goneOn := 2*linkRounds(), make([][]time.Duration, len(loads))
	for n := range switches {
		if full {
			restAll(loads, backOffForgotten-time.Second)
			time.Sleep(500 * time.Millisecond) // so all are at work again
		}
		open, began := beginWord(t, a, "payments", "across"), time.Now()
		said := mustAt(t, []*cluster{b, a}[n%2], "link switch pair --hold 20s")
		for i, at := range awaitProgress(loads, fmt.Sprint("after switch ", n)) {
			goneOn[i] = append(goneOn[i], at.Sub(began).Round(time.Millisecond))
		}
		t.Log(strings.TrimSpace(said))
		endWord(t, open, kgo.TryCommit)
		open.Close()
		steady.note(began)
	}
	if full { // those that move by themselves do so meanwhile
		restAll(loads, backOffForgotten-time.Second)
		awaitProgress(loads, "at last")
	}
	steady.check(a)
	for i, l := range loads {
		close(l.enough)
		checkWaits(l, goneOn[i])
	}
	for _, l := range loads {
		l.waitEnd()
		l.check()
		// kafka-go begins a new generation, at the committed offsets, whenever its coordinator moves.
		if name := l.client.Name; full && l.again() > 0 && !staleStarts[name] && name != "kafka-go" {
			t.Errorf("%s has read %d records twice", l.client.Name, l.again())
		}
		awaitSame(t, a, b, "", l.topic, rollingPartitions)
	}
	if got, want := firstWords(t, a, "payments", 1), fmt.Sprintf("map[across:%d]", switches); got != want {
		t.Errorf("the transactions have left %s, want %s", got, want)
	}
}

// watchPartitions asks for a topic until ctx ends. kafka-go fails its sends after an answer without partitions, which only a cluster may give that has
// waited in vain for the other one.
func watchPartitions(ctx context.Context, t *testing.T, w *wire, topic string) {
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		began := time.Now()
		resp, err := w.ask(&kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
		if err != nil {
			t.Error(err)
			return
		}
		if told := resp.(*kmsg.MetadataResponse).Topics[0]; len(told.Partitions) == 0 && time.Since(began) < time.Second {
			t.Errorf("%s has no partitions, and error %d", topic, told.ErrorCode)
		}
	}
}

// Nodes of both clusters are killed under load, and then the cluster that drives a switch.
func TestLinkSurvivesFailovers(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := startThree(t, fewCoordinators...), startThree(t, fewCoordinators...)
	createTopic(t, a, "orders", 6)
	refusedAt(t, b, "link create pair --from "+a.bootstrap()+" --back "+a.bootstrap(), "--back leads to cluster")
	pairWith(t, a, b, "")
	stop := writeAtRate(t, a, "orders", 50)
	for id := int32(1); id <= 2; id++ {
		killAll(a.node(id), b.node(id))
		writeWords(t, a, "orders", 6, "meanwhile", 60)
		awaitCopied(t, b)
		startAll(t, a.node(id), b.node(id))
		a.whole()
		awaitInSync(t, b)
	}
	stop()
	awaitSame(t, a, b, "", "orders", 6)
	refusedAt(t, a, "link switch pair", "is leading here")

	pairWith(t, a, b, "--replace --bandwidth 10000")
	writeWords(t, a, "orders", 1, strings.Repeat("x", 1000), 3000, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(2048))
	refusedAt(t, b, "link switch pair --hold 200ms", "the source accepts writes again")
	var switching sync.WaitGroup
	switching.Go(func() { refusedAt(t, b, "link switch pair --hold 6s", "") })
	awaitSaid(t, a, "link describe", "holding", true)
	killAll(b.nodes...)
	switching.Wait()
	writeWords(t, a, "orders", 6, "after the deadline", 60)
	startAll(t, b.nodes...)
	pairWith(t, a, b, "--replace")
	awaitCopied(t, b)
	mustAt(t, b, "link switch pair --hold 20s")
	writeWords(t, a, "orders", 6, "there", 60)
	awaitSame(t, b, a, "", "orders", 6)
}

func TestRecoveredSourceBecomesStandby(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := startThree(t, fewCoordinators...), startThree(t, fewCoordinators...)
	createTopic(t, a, "orders", 3)
	writeWords(t, a, "orders", 3, "copied", 30)
	open := beginWord(t, a, "orders", "open")
	commitAt(t, openClient(t, a), "ahead", "orders", 1000)
	pairWith(t, a, b, "")
	awaitCopied(t, b)
	killAll(b.nodes...)
	writeWords(t, a, "orders", 3, "missing", 21)
	endWord(t, beginWord(t, a, "orders", "aborted"), kgo.TryAbort)
	eventually(t, "the marker is written", func() bool { return endOffsets(t, a, "orders", 3)[0] == 20 })
	createTopic(t, a, "late", 1)
	killAll(a.nodes...)
	startAll(t, b.nodes...)
	awaitInSync(t, b)

	awaitSaid(t, b, "link promote pair --dry-run", "aborted in orders-0", true)
	t.Log(mustAt(t, b, "link promote pair"))
	writeWords(t, b, "orders", 3, "promoted", 9)
	awaitCommit(t, openClient(t, b), "ahead", "orders", 12) // ten records, and the transaction with its marker

	startAll(t, a.nodes...)
	for _, node := range a.nodes {
		if _, code, err := openWire(t, node.addr).produce("orders", 0, recordBatch([]byte("split"))); err == nil && code == 0 {
			t.Error("the old source takes a write")
		}
	}
	writeWords(t, a, "orders", 3, "sent-on", 3)
	awaitSame(t, b, a, "", "orders", 3)
	if err := open.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Error("the transaction that was aborted commits")
	}
	awaitSaid(t, a, "link describe", "the source does not have the topic: late", true)
	mustAt(t, a, "topic delete late")
	mustAt(t, a, "link switch pair --hold 20s")
	endWord(t, beginWord(t, b, "orders", "back"), kgo.TryCommit)
	for topic, want := range map[string]string{"orders": "map[back:1 copied:30 promoted:9 sent-on:3]", "orders.lost": "map[missing:21]"} {
		if got := firstWords(t, a, topic, 3); got != want {
			t.Errorf("%s has %s, want %s", topic, got, want)
		}
	}
	awaitSame(t, a, b, "", "orders", 3)
	a.verify()
}

// A pair of the previous release is upgraded node by node. It switches while only the standby is upgraded, and back when both are.
func TestPairUpgradesByRollingRestart(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := newCluster(t, nil, fewCoordinators...), newCluster(t, nil, fewCoordinators...)
	for _, c := range []*cluster{a, b} {
		for _, node := range c.nodes {
			node.program = programBefore(t)
		}
		c.start()
	}
	createTopic(t, a, "orders", 3, "cleanup.policy", "compact", "min.compaction.lag.ms", "3600000")
	createTopic(t, a, "payments", 1)
	writeWords(t, a, "payments", 1, "old", 10)
	deleteBefore(t, a, "payments", 4)
	open := beginWord(t, a, "payments", "open")
	commitAt(t, openClient(t, a), "readers", "payments", 7)
	pairWith(t, a, b, "")
	active, standby := a, b
	for range 2 {
		for _, node := range standby.nodes {
			node.stop()
			writeWords(t, active, "orders", 3, "meanwhile", 6)
			node.program = program
			startAll(t, node)
			awaitInSync(t, standby)
		}
		awaitCopied(t, standby)
		mustAt(t, standby, "link switch pair --hold 20s")
		active, standby = standby, active
	}
	endWord(t, open, kgo.TryCommit)
	awaitSame(t, a, b, "", "orders", 3)
	awaitSame(t, a, b, "", "payments", 1)
	awaitCommit(t, openClient(t, a), "readers", "payments", 7)
	if got := firstWords(t, a, "orders", 3) + firstWords(t, a, "payments", 1); got != "map[meanwhile:36]map[old:6 open:1]" {
		t.Errorf("the topics have %s", got)
	}
}
