package modeltest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/pernode"
)

// overrides has the settings of each node that differ from the cluster's, by node ID.
type overrides [maxNodeID + 1]atomic.Pointer[pernode.Overrides]

func (o *overrides) of(node int) pernode.Overrides {
	if set := o[node].Load(); set != nil {
		return *set
	}
	return pernode.Overrides{}
}

// mixFlushPolicies changes flush policies and I/O modes under load and on slow disks, and then kills all processes. The kills lose the
// rings but keep the files, so every policy must keep every acknowledged record. The nodes return with the cluster's settings, because the
// other operations cut the power.
//
// The load goes to two topics of its own. One has three replicas, and its followers return first. The other has only the leader, so that no
// follower can make up for a record that the leader has acknowledged too early.
type mixFlushPolicies struct {
	Nodes   []flushSetup // the leader of the load first; they restart in this order
	WriteMs int          // how long a write or a sync of a slow WAL takes
	// Changes are the topic configs that the load gets in turn: "flush.ms" (with the policy interval), "flush.messages", or "" for neither.
	Changes []string `json:",omitempty"`
	// Transaction runs before the changes, so that markers and the coordinators' logs are replicated under the mixed policies too.
	Transaction *transact `json:",omitempty"`
}

type flushSetup struct {
	Node   int32
	Policy string // log.flush.policy
	IO     string // log.wal.io
	Slow   bool   `json:",omitempty"`
}

// The topics of the load.
const (
	replicatedLoad   = 100
	unreplicatedLoad = 101
)

const killCheck = "acknowledged records survive kill -9"

func (op *mixFlushPolicies) generate(g *generator) {
	*op = mixFlushPolicies{WriteMs: pick(g, 20, 50), Transaction: &transact{}}
	for _, id := range g.nodes(len(nodeIDs)) {
		op.Nodes = append(op.Nodes, flushSetup{id, pick(g, "always", "always", "interval", "never"), pick(g, "direct", "direct", "buffered"), !g.oneIn(3)})
	}
	if op.WriteMs == 20 { // with slower disks, syncs would often lag too far for this policy
		for i, n := range op.Nodes {
			if n.Policy != "never" && (i == 0 || n.Slow) {
				op.Nodes[i].Policy = "adaptive"
			}
		}
	}
	for range pick(g, 0, 1, 2, 7, 20) {
		op.Changes = append(op.Changes, pick(g, "flush.ms", "flush.ms", "flush.messages", ""))
	}
	op.Transaction.generate(g)
}

func (op *mixFlushPolicies) apply(r *run) {
	if r.dir != "" || r.recovery || r.hosts != nil {
		return // the kills need disks in memory, and those plans have faults of their own
	}
	r.startAllNodes()
	var nodes []int32
	for _, n := range op.Nodes {
		nodes = append(nodes, n.Node)
	}
	(&createTopic{replicatedLoad, nodes, topicConfig{Policy: "delete"}}).apply(r)
	(&createTopic{unreplicatedLoad, nodes[:1], topicConfig{Policy: "delete"}}).apply(r)
	replicated, unreplicated := r.partition(target{Topic: replicatedLoad}), r.partition(target{Topic: unreplicatedLoad})
	r.setConfigs(kmsg.ConfigResourceTypeTopic, replicated.name, map[string]string{"min.insync.replicas": "2"})

	wals := &slowWALs{delay: time.Duration(op.WriteMs) * time.Millisecond, thawed: make(chan struct{})}
	load := r.startLoad(replicated, unreplicated, wals)
	defer load.stop()
	op.restartUnderLoad(r)
	r.takeLeadership(replicated.topicPartition, nodes[0])
	r.awaitFullISR()
	if op.Transaction != nil {
		op.Transaction.apply(r)
	}
	for _, n := range op.Nodes {
		if n.Slow {
			wals.attach(r.disks[n.Node].Load())
		}
	}
	if op.Nodes[0].Slow {
		load.slowSince.Store(new(time.Now()))
	}
	config := op.changeUnderLoad(r, load)

	wals.freeze()
	time.Sleep(2 * wals.delay) // any acknowledgement that still arrives must be justified by what is in the files
	r.killProcesses(nodes, wals)
	load.stop()
	r.restartLeaderLast(replicated, nodes, config != "flush.ms")
	for _, p := range []*partition{replicated, unreplicated} {
		r.checkSurvived(p)
		r.verify(p, readOptions{})
	}
	(&deleteTopic{replicatedLoad}).apply(r)
	(&deleteTopic{unreplicatedLoad}).apply(r)
}

// restartUnderLoad is a rolling change of the nodes' settings.
func (op *mixFlushPolicies) restartUnderLoad(r *run) {
	for _, n := range op.Nodes {
		r.awaitFullISR()
		settings := map[string]string{"log.flush.policy": n.Policy, "log.wal.io": n.IO, "broker.rack": fmt.Sprint("rack", n.Node)}
		r.overrides[n.Node].Store(&pernode.Overrides{Config: settings, KeepUnsynced: true})
		r.must("node restarts", restart(r.node(n.Node)))
	}
	r.awaitFullISR()
}

// changeUnderLoad applies the changes until the WALs are frozen, and returns the last one. Writes must continue after each.
func (op *mixFlushPolicies) changeUnderLoad(r *run, load *load) (config string) {
	load.awaitProgress(r)
	for _, change := range op.Changes {
		if load.wals.frozen.Load() {
			break
		}
		config = change
		r.setFlushConfig(config, load.partitions)
		load.awaitProgress(r)
	}
	return config
}

// setFlushConfig sets one of the two flush configs of the partitions' topics, or neither, and removes the other. It does not wait for the
// other nodes.
func (r *run) setFlushConfig(config string, partitions []*partition) {
	var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
	for name, value := range map[string]string{"flush.policy": "interval", "flush.ms": "5000", "flush.messages": "1"} {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete}
		if name == config || (name == "flush.policy" && config == "flush.ms") {
			change.Op, change.Value = kmsg.IncrementalAlterConfigOpSet, &value
		}
		changes = append(changes, change)
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1}
	for _, p := range partitions {
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.name, Configs: changes,
		})
	}
	r.await("config is altered", func() error {
		return call(r.client, anyBroker{}, req, func(resp *kmsg.IncrementalAlterConfigsResponse) int16 {
			return max(resp.Resources[0].ErrorCode, resp.Resources[1].ErrorCode)
		})
	})
}

// killProcesses kills the nodes, and resets their settings. A killed process needs its disk to end, and by then writes to a discarded copy.
func (r *run) killProcesses(nodes []int32, wals *slowWALs) {
	var kills sync.WaitGroup
	for _, id := range nodes {
		kills.Go(r.node(id).Kill)
	}
	r.await("node stops", func() error {
		if slices.ContainsFunc(nodes, func(id int32) bool { return r.node(id).Running() }) {
			return errors.New("a node still runs")
		}
		return nil
	})
	wals.thaw()
	kills.Wait()
	for _, id := range nodes {
		r.overrides[id].Store(nil)
	}
}

// restartLeaderLast starts the followers first. With mayElect, it gives them the time to elect one of themselves. Waiting for the old leader
// is correct too, for example if a follower had left the ISR.
func (r *run) restartLeaderLast(p *partition, nodes []int32, mayElect bool) {
	leader, followers := nodes[0], nodes[1:]
	r.powerOnInOrder(followers, func(int32) time.Duration { return 0 }, nil)
	if mayElect {
		const afterSessionTimeout = 15 * time.Second
		err := retryFor(afterSessionTimeout, func() error {
			state, err := r.partitionMetadata(broker(followers[0]), p.topicPartition)
			if err == nil && !slices.Contains(followers, state.Leader) {
				return fmt.Errorf("the leader is %d", state.Leader)
			}
			return err
		})
		r.log.Info("waited for an election among the followers", "error", err)
	}
	r.must("node restarts", restart(r.node(leader)))
	r.awaitFullISR()
}

// checkSurvived writes a record, whose offset shows where the log ends.
func (r *run) checkSurvived(p *partition) {
	r.await("write is acknowledged", func() error {
		b := r.newBatch(p, "+", nil)
		base, err := r.sendProduce(p, produceRequest(p, b.encode(noProducer, -1)))
		if err == nil {
			r.must(killCheck, p.acknowledge(b, base))
		}
		return err
	})
}

// slowWALs delays the writes and syncs of some nodes' WALs. Once frozen it blocks them, so that the rings keep their records however long
// the kills take.
type slowWALs struct {
	delay  time.Duration
	frozen atomic.Bool
	thawed chan struct{}
}

func (s *slowWALs) attach(disk *env.FaultFS) {
	wait := func(name string) error {
		if !strings.Contains(name, "/wal/") || strings.Contains(name, "/raft") {
			return nil
		}
		time.Sleep(s.delay)
		if s.frozen.Load() {
			<-s.thawed
		}
		return nil
	}
	disk.Set(env.FaultHooks{SyncData: wait, WriteVAt: func(name string, _ int64, length int) (int, error) { return length, wait(name) }})
}

func (s *slowWALs) freeze() { s.frozen.Store(true) }
func (s *slowWALs) thaw()   { close(s.thawed) }

// load is a set of producers that run beside an operation. Until stop returns, only they use the models of their partitions.
type load struct {
	partitions []*partition
	wals       *slowWALs
	slowSince  atomic.Pointer[time.Time] // the WAL of the unreplicated partition; nil if it is fast
	stopped    atomic.Bool
	producers  sync.WaitGroup

	mu           sync.Mutex
	batches      int
	acknowledged map[*partition]time.Time // the latest time at which an acknowledged request was sent
}

func (r *run) startLoad(replicated, unreplicated *partition, wals *slowWALs) *load {
	const producersPerKind = 5
	l := &load{partitions: []*partition{replicated, unreplicated}, wals: wals, acknowledged: map[*partition]time.Time{}}
	addrs := r.addrs
	for range producersPerKind {
		l.producers.Go(func() { l.produce(newClient(addrs), replicated, -1, false) })
		l.producers.Go(func() { l.produce(newClient(addrs), unreplicated, -1, true) })
		l.producers.Go(func() { l.produce(newClient(addrs), unreplicated, 1, true) })
	}
	return l
}

func (l *load) produce(c *client, p *partition, acks int16, unreplicated bool) {
	defer c.close()
	for !l.stopped.Load() {
		time.Sleep(rand.N(2 * l.wals.delay))
		leader, err := p.resolve(c)
		if err != nil {
			continue
		}
		l.mu.Lock()
		l.batches++
		b := p.newBatch(-l.batches, "+", nil) // the run's own IDs are positive
		l.mu.Unlock()
		req := produceRequest(p, b.encode(noProducer, -1))
		req.Acks = acks
		sent := time.Now()
		base, err := c.sendProduce(broker(leader), req)
		if err != nil {
			continue
		}
		// A policy may be wrong for only a moment. So the kills are aimed at an acknowledgement that was faster than the disk.
		if since := l.slowSince.Load(); unreplicated && since != nil && sent.After(*since) && time.Since(sent) < l.wals.delay {
			l.wals.freeze()
		}
		l.mu.Lock()
		b.base = base
		p.end = max(p.end, base+1)
		if sent.After(l.acknowledged[p]) {
			l.acknowledged[p] = sent
		}
		l.mu.Unlock()
	}
}

// awaitProgress waits until each partition has acknowledged a new request, or the WALs are frozen.
func (l *load) awaitProgress(r *run) {
	since := time.Now()
	r.await("writes continue under mixed flush policies", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, p := range l.partitions {
			if !l.acknowledged[p].After(since) && !l.wals.frozen.Load() {
				return fmt.Errorf("%v acknowledges nothing", p)
			}
		}
		return nil
	})
}

func (l *load) stop() {
	l.stopped.Store(true)
	l.producers.Wait()
}
