package modeltest

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// switchDiskless turns diskless.enable on or off, whatever else is going on.
type switchDiskless struct {
	Topic int `json:",omitempty"`
	// Finish gives a topic that was switched off the time to become ordinary, which it does once its records are tiered.
	Finish bool `json:",omitempty"`
}

func (op *switchDiskless) generate(g *generator) {
	*op = switchDiskless{pick(g, 0, 0, g.topic()), g.oneIn(3)}
}

func (op *switchDiskless) apply(r *run) {
	t := r.topic(op.Topic)
	if r.switchDiskless(t); !op.Finish || t.diskless || !t.wasDiskless {
		return
	}
	r.startAllNodes()
	time.Sleep(epochsToCollect * gcInterval)
	for _, p := range t.partitions {
		r.writePlain(p, "+", nil)
		r.verify(p, readOptions{})
	}
}

func (r *run) switchDiskless(t *topic) {
	if r.recovery || r.link != nil {
		return // the model of restore points and mirrors has no such change
	}
	t.diskless, t.wasDiskless, t.evicted = !t.diskless, true, true
	r.configure(t, t.config) // ends compaction
	localRetention := map[bool]string{true: "-2", false: "1"}[t.diskless]
	r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, map[string]string{
		"diskless.enable": fmt.Sprint(t.diskless), "remote.storage.enable": "true", "local.retention.ms": localRetention,
	})
}

// cutOffStore denies one node access to the store. Writes to its partitions, and through its gateway, must resume meanwhile.
type cutOffStore struct {
	target
	Node int32
}

func (op *cutOffStore) generate(g *generator) {
	*op = cutOffStore{target{Partition: g.target().Partition}, g.node()}
}

func (op *cutOffStore) apply(r *run) {
	p := r.partition(op.target)
	if !p.topic.diskless {
		return
	}
	r.startAllNodes()
	r.awaitFullISR()
	r.takeLeadership(p.topicPartition, op.Node)
	r.writePlain(p, "+", nil)
	r.store.deniedNode.Store(op.Node)
	for range 3 {
		r.writeAs("a node without the store hands over", p, "+", nil)
	}
	r.store.deniedNode.Store(0)
	r.awaitFullISR()
	r.verify(p, readOptions{})
}

// disklessTopic exists only during one operation.
const disklessTopic = 10

// unmountVolume starts the only replica of a partition without its disks, for longer than garbage collection takes. Then the disks return.
type unmountVolume struct {
	Node    int32
	Batches []string
}

func (op *unmountVolume) generate(g *generator) { *op = unmountVolume{g.node(), g.batches()} }

func (op *unmountVolume) apply(r *run) {
	if r.recovery || r.link != nil || r.onDisk {
		return // backups and mirrors would keep the topic
	}
	r.startAllNodes()
	(&createTopic{disklessTopic, []int32{op.Node}, topicConfig{Policy: "delete", LongSegments: true}}).apply(r)
	p := r.partition(target{Topic: disklessTopic})
	for _, keys := range op.Batches {
		r.writePlain(p, keys, nil)
	}
	r.awaitFullISR()
	r.must("node stops", stop(r.node(op.Node), false))
	disks := r.copyDisks(op.Node)
	r.must("node is wiped", r.node(op.Node).Wipe())
	r.must("node restarts", restart(r.node(op.Node)))
	time.Sleep(2 * epochsToCollect * gcInterval)
	r.must("node stops", stop(r.node(op.Node), false))
	var err error
	r.volumes.beforeNextStart(op.Node, func(fs env.FS) { err = disks.putBack(fs, 0) })
	r.must("node restarts", errors.Join(restart(r.node(op.Node)), err))
	r.volumes.snapshot = nil
	r.verify(p, readOptions{})
	(&deleteTopic{disklessTopic}).apply(r)
}

// electStaleInOutage elects a replica that lacks tiered records, while the store is down and a producer retries. No record may be lost.
type electStaleInOutage struct {
	Nodes   []int32 // the old leader and the stale replica
	Batches []string
	Millis  int // of the outage
}

func (op *electStaleInOutage) generate(g *generator) {
	*op = electStaleInOutage{g.nodes(len(nodeIDs))[:2], g.batches(), pick(g, 0, 500, 12_000)}
}

func (op *electStaleInOutage) apply(r *run) {
	if r.recovery || r.link != nil {
		return
	}
	old, stale := op.Nodes[0], op.Nodes[1]
	r.startAllNodes()
	(&createTopic{disklessTopic, op.Nodes, topicConfig{Policy: "delete"}}).apply(r)
	p := r.partition(target{Topic: disklessTopic})
	r.awaitFullISR()
	r.takeLeadership(p.topicPartition, old)
	r.writePlain(p, "+", nil)
	(&stopNode{Node: stale}).apply(r)
	for _, keys := range op.Batches {
		r.writePlain(p, keys, nil)
	}
	r.offload(p)
	r.must("node stops", stop(r.node(old), true))
	r.store.inject(unavailable, *waitTimeout)
	r.must("node restarts", restart(r.node(stale)))
	r.down = old
	r.electUncleanly(p.topicPartition, stale)
	r.store.inject(unavailable, time.Duration(op.Millis)*time.Millisecond)
	r.writeAs("writes resume", p, "+", nil)
	r.startAllNodes()
	r.awaitFullISR()
	r.verify(p, readOptions{})
	(&deleteTopic{disklessTopic}).apply(r)
}
