package compat

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestDeliveryContract checks the delivery contract for every interface, side by side on one cluster.
//
// Each subtest has a topic and a group of its own (deliveryTrack). A scenario acts on them, an adapter translates between an interface
// and the application (deliveryMember, produceCall), and checkDelivery judges the recorded history. The subtests under "faults" run
// first, while nodes are killed and stopped for DURATION. The others start once the cluster is healthy again.
func TestDeliveryContract(t *testing.T) {
	notKafka(t)
	needJava(t)
	parallel(t)
	s := startDeliverySite(t)
	consumers := consumerInterfaces()

	var subtests, starting sync.WaitGroup
	defer subtests.Wait()
	endFaults := sync.OnceFunc(func() { close(s.faultsOver) })
	defer endFaults()
	var selected atomic.Bool // -run may exclude all subtests with faults
	underFaults := func(name string, c consumerInterface, scenario func(k *deliveryTrack, ready func())) {
		starting.Add(1)
		ready := sync.OnceFunc(starting.Done)
		subtests.Go(func() {
			defer ready()
			t.Run("faults/"+name, func(t *testing.T) {
				selected.Store(true)
				scenario(s.newTrack(t, c), ready)
			})
		})
	}
	underFaults("producers", consumerInterface{}, produceUnderFaults)
	for _, c := range consumers {
		underFaults(c.name, c, consumeUnderFaults)
	}
	starting.Wait()
	if selected.Load() {
		s.failNodes(runTime(t, 0))
	}
	endFaults()

	run := func(name string, c consumerInterface, scenario func(*deliveryTrack)) {
		subtests.Go(func() { t.Run(name, func(t *testing.T) { scenario(s.newTrack(t, c)) }) })
	}
	for _, scenario := range deliveryScenarios {
		for _, c := range consumers {
			if scenario.applies(c) {
				run(scenario.name+"/"+c.name, c, scenario.run)
			}
		}
	}
	for _, p := range producerInterfaces {
		if producerCommands[p.name] == nil {
			run("produce-recreated/"+p.name, consumerInterface{}, func(k *deliveryTrack) { produceAcrossRecreation(k, p) })
		}
	}
	for name := range producerCommands {
		run("produce-recreated/"+name, consumerInterface{}, func(k *deliveryTrack) { recreateUnderCommand(k, name) })
		run("unfinished/"+name, consumerInterface{}, func(k *deliveryTrack) { interruptProducer(k, name) })
	}
	run("unfinished/consume", consumerInterface{}, consumeUntilTrimmedEnd)
}

type producerInterface struct {
	name string
	// produce returns the error of the records that have no result of their own.
	produce func(context.Context, *produceCall) error
	onNode  bool // the Kafka client runs in a node, where callers may share it
	single  bool // a request has one record
}

var producerInterfaces = []producerInterface{
	{name: "grpc", produce: produceByGRPC, onNode: true},
	{name: "grpc-stream", produce: produceByGRPCStream, onNode: true},
	{name: "grpc-batches", produce: produceByGRPCBatches, onNode: true},
	{name: "http", produce: produceByHTTP, onNode: true, single: true},
	{name: "http-lines", produce: produceByHTTPLines, onNode: true},
	{name: "proxy", produce: produceByProxy, onNode: true},
	{name: "console", produce: produceByConsole, onNode: true, single: true},
	{name: "produce", produce: produceByCommand("produce")},
	{name: "console-producer", produce: produceByCommand("console-producer")},
	{name: "java", produce: produceByJava},
}

// pause paces the requests. Starting a process costs much more than a request to a node.
func (p producerInterface) pause() time.Duration {
	if p.onNode {
		return 100 * time.Millisecond
	}
	return time.Second
}

type consumerInterface struct {
	name    string
	consume func(*deliveryMember) error
	deliveryTraits
	startsAtTime    bool
	evictsStalled   bool // within seconds
	cannotCrash     bool // deleting the abandoned instance would confirm its records, as closing a Java consumer with auto-commit does
	ignoresTopicIDs bool // it keeps its position in a recreated topic
}

func (c consumerInterface) confirms() bool { return !c.atMostOnce }

func consumerInterfaces() []consumerInterface {
	announces, piped, atMostOnce := deliveryTraits{announces: true}, deliveryTraits{piped: true}, deliveryTraits{atMostOnce: true}
	return []consumerInterface{
		{name: "grpc", consume: consumeAcknowledged, deliveryTraits: announces, startsAtTime: true, evictsStalled: true},
		{name: "http", consume: consumeWithCursor(false), deliveryTraits: announces, startsAtTime: true, evictsStalled: true},
		{name: "http-events", consume: consumeWithCursor(true), deliveryTraits: announces, evictsStalled: true},
		{name: "grpc-manual", consume: consumeWithManualCommit, startsAtTime: true, evictsStalled: true},
		{name: "grpc-at-most-once", consume: consumeUnacknowledged, deliveryTraits: atMostOnce},
		{name: "http-at-most-once", consume: consumeWithoutCursor, deliveryTraits: atMostOnce},
		{name: "proxy", consume: consumeByProxy(true), cannotCrash: true},
		{name: "proxy-manual", consume: consumeByProxy(false)},
		{name: "consume", consume: consumeByCommand, deliveryTraits: piped, startsAtTime: true},
		{name: "console-consumer", consume: consumeByConsoleConsumer, deliveryTraits: piped},
		{name: "java", consume: consumeByJava, deliveryTraits: announces, evictsStalled: true, ignoresTopicIDs: true},
	}
}

// deliveryNode has the addresses of a node's HTTP listeners.
type deliveryNode struct{ admin, proxy string }

// deliverySite is what the subtests share.
type deliverySite struct {
	*cluster
	seed      uint64
	started   time.Time
	endpoints []deliveryNode
	java      string      // address of java/Delivery.java
	writer    *kgo.Client // of the consumers' input

	tracks     sync.Map                     // *deliveryTrack by group
	stopping   atomic.Pointer[deliveryNode] // set around a graceful stop
	faultsOver chan struct{}
}

func startDeliverySite(t *testing.T) *deliverySite {
	s := &deliverySite{seed: runSeed(t, 1), started: time.Now(), faultsOver: make(chan struct{})}
	s.cluster = newCluster(t, nil, slices.Concat(twoInSync, []string{
		"--set", "auto.create.topics.enable=false", "--set", "group.initial.rebalance.delay.ms=0",
		"--set", "offsets.topic.num.partitions=6", "--set", "log.cleaner.backoff.ms=500",
	})...)
	ports := freePorts(t, clusterNodes+1)
	for i, b := range s.nodes {
		b.flags = slices.Concat(b.flags, []string{"--set", "rest.listener=" + ports[i]})
		s.endpoints = append(s.endpoints, deliveryNode{admin: b.admin, proxy: ports[i]})
	}
	t.Cleanup(s.saveLogs)
	s.java = ports[clusterNodes]
	_, port, _ := net.SplitHostPort(s.java)
	java := newJVM(t, "Delivery.java", withSource(t, "Delivery.java", javaArgs(t, "256m", "Delivery", s.bootstrap(), port)))
	s.start()
	java.start()
	s.writer = openClient(t, s, append(backSoon, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))...)
	s.watchCommits(t)
	eventuallySucceeds(t, func() error {
		conn, err := net.Dial("tcp", s.java)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return s
}

// saveLogs keeps the nodes' whole logs beside the histories.
func (s *deliverySite) saveLogs() {
	if !keepsArtifacts() {
		return
	}
	for _, b := range s.nodes {
		noError(s.t, os.WriteFile(filepath.Join(s.t.ArtifactDir(), fmt.Sprintf("node%d.log", b.id)), []byte(b.logText()), 0o644))
	}
}

func (s *deliverySite) pickNode(rng *rand.Rand) deliveryNode {
	return s.endpoints[rng.IntN(len(s.endpoints))]
}

// watchCommits adds every commit to the history of its group. It reads the offsets topic, because polling would miss a brief rewind.
func (s *deliverySite) watchCommits(t *testing.T) {
	eventuallySucceeds(t, func() error { return s.admin.FindGroupCoordinators(t.Context(), "any").Error() }) // creates the topic
	client := openClient(t, s, append(backSoon, kgo.ConsumeTopics("__consumer_offsets"), kgo.FetchMaxWait(500*time.Millisecond))...)
	go func() {
		for t.Context().Err() == nil {
			client.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
				var key kmsg.OffsetCommitKey
				if key.ReadFrom(r.Key) != nil || key.Version > 1 || r.Value == nil {
					return
				}
				if k, ok := s.tracks.Load(key.Group); ok {
					offset := int64(binary.BigEndian.Uint64(r.Value[2:])) // follows the version, in all versions
					k.(*deliveryTrack).recordCommit(key.Partition, offset, r.Timestamp)
				}
			})
		}
	}()
}

// pauseDuringFaults reports whether the faults are over.
func (s *deliverySite) pauseDuringFaults(d time.Duration) bool {
	select {
	case <-s.faultsOver:
		return true
	case <-time.After(d):
		return false
	}
}

// failNodes kills one node and stops two gracefully, in turn, until the time is up and at least once. The kill is first, so that the sessions of its
// members expire during the rest of the test.
func (s *deliverySite) failNodes(length time.Duration) {
	rng := rand.New(rand.NewPCG(s.seed, 0))
	pause := func() { time.Sleep(time.Second + time.Duration(rng.IntN(1500))*time.Millisecond) } // the random moment of a fault
	broadcast := func(kind deliveryKind, b *broker, how string) {
		s.t.Logf("%.3fs node %d: %s", time.Since(s.started).Seconds(), b.id, how)
		for _, k := range s.tracks.Range {
			k.(*deliveryTrack).record(deliveryEvent{kind: kind, actor: b.admin, detail: how})
		}
	}
	for round, end := 0, time.Now().Add(length); round < 3 || time.Now().Before(end); round++ {
		i := rng.IntN(clusterNodes)
		b := s.nodes[i]
		pause()
		if round%3 == 0 {
			broadcast(nodeDown, b, "kill")
			b.kill9()
		} else {
			broadcast(nodeDown, b, "stop")
			s.stopping.Store(&s.endpoints[i])
			b.stop()
			s.stopping.Store(nil)
		}
		pause()
		b.start()
		s.whole()
		broadcast(nodeUp, b, "healthy")
	}
}
