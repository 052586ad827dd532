package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/pernode"
)

// directoryTopic is the topic of failDirectory. It has two replicas, so that the quorum survives a stop of the follower.
const directoryTopic = 97

// electionTime is how long the operator waits for an election before the next step. It covers the controller's wait for log reports.
const electionTime = 3 * time.Second

// failDirectory fails the second log directory of a leader, and then does what an operator would. The follower has every acknowledged
// record, so none may be lost, whatever the operator does.
type failDirectory struct {
	conditions
	Nodes []int32 // the leader and the follower
	// Alone stops the follower before the failure, and starts it afterwards. The failed replica is then the last one in the ISR.
	Alone bool `json:",omitempty"`
	Elect bool `json:",omitempty"` // unclean elections precede the restart
	Kill  bool `json:",omitempty"`
	Empty bool `json:",omitempty"` // the disk is replaced
	// Accept is the start that has unsafe.accept.corruption: 1 for the first after the failure, 2 for an additional one, or 0 for none.
	Accept int `json:",omitempty"`
}

func (op *failDirectory) generate(g *generator) {
	*op = failDirectory{g.conditions(), g.nodes(len(nodeIDs))[:2], !g.oneIn(4), g.oneIn(3), g.oneIn(2), !g.oneIn(3), g.IntN(3)}
}

func (op *failDirectory) apply(r *run) {
	leader, follower := op.Nodes[0], op.Nodes[1]
	r.startAllNodes()
	(&createTopic{directoryTopic, op.Nodes, topicConfig{Policy: "delete"}}).apply(r)
	p := r.partition(target{Topic: directoryTopic})
	r.awaitFullISR()
	r.takeLeadership(p.topicPartition, leader)
	r.moveLogDir(p.topicPartition, leader, 1)
	ph := r.beginPhase(op.conditions)
	dir, affected := r.secondLogDir(leader)
	if op.Alone {
		r.must("node stops", stop(r.node(follower), false))
		r.down = follower
		ph.awaitState(isrCheck, p.topicPartition, func(s partitionState) bool { return len(s.ISR) == 1 })
	}
	r.failLogDir(leader, dir, p)
	r.startAllNodes()
	if op.Elect {
		for _, tp := range affected {
			ph.awaitState("replica in a failed directory does not lead", tp, func(s partitionState) bool { return s.Leader != leader })
			ph.electUnclean(tp)
		}
	}
	op.restart(r, dir, 1)
	if op.Accept == 2 {
		_ = retryFor(electionTime, func() error { // the partition may well stay without a leader
			_, err := p.resolve(r.client)
			return err
		})
		op.restart(r, dir, 2)
	}
	for _, tp := range affected {
		r.awaitRecovery(tp, op.Empty)
	}
	for _, p := range r.partitions() {
		r.await(lossCheck, func() error {
			_, _, err := r.bounds(p, p)
			return err
		})
		r.verify(p, readOptions{})
	}
	ph.end()
}

// secondLogDir returns the path of a node's second log directory, and the partitions in it.
func (r *run) secondLogDir(node int32) (path string, partitions []topicPartition) {
	var dirs []kmsg.DescribeLogDirsResponseDir
	r.await("log directories are described", func() (err error) {
		dirs, err = r.describeLogDirs(broker(node))
		return err
	})
	for _, t := range dirs[1].Topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, topicPartition{t.Topic, p.Partition})
		}
	}
	return dirs[1].Dir, partitions
}

// failLogDir fails the writes and syncs of a directory's WAL, and writes to p until the node has noticed.
func (r *run) failLogDir(node int32, dir string, p *partition) {
	r.log.Info("failing a log directory", "node", node, "dir", dir)
	fail := func(name string) error {
		if strings.HasPrefix(name, dir+"/") {
			return syscall.EIO
		}
		return nil
	}
	r.disks[node].Load().Set(env.FaultHooks{SyncData: fail, WriteVAt: func(name string, _ int64, length int) (int, error) {
		if err := fail(name); err != nil {
			return 0, err
		}
		return length, nil
	}})
	r.await("failed directory is offline", func() error {
		req := produceRequest(p, r.newBatch(p, "+", nil).encode(noProducer, -1))
		req.Acks = 1 // also below the minimum ISR
		_, _ = r.sendProduce(broker(node), req)
		dirs, err := r.describeLogDirs(broker(node))
		if err == nil && dirs[1].ErrorCode != kerr.KafkaStorageError.Code {
			return fmt.Errorf("node %d reports error code %d for %s", node, dirs[1].ErrorCode, dir)
		}
		return err
	})
}

func (op *failDirectory) restart(r *run, dir string, start int) {
	node := op.Nodes[0]
	r.must("node stops", ignore(stop(r.node(node), op.Kill && start == 1), syscall.EIO))
	var err error
	if op.Empty && start == 1 {
		r.volumes.beforeNextStart(node, func(fs env.FS) {
			err = errors.Join(fs.RemoveAll(dir), fs.MkdirAll(dir), fs.WriteFileAtomic(dir+"/replaced", nil), fs.SyncDir("/"))
		})
	}
	if op.Accept == start {
		before := r.overrides[node].Swap(&pernode.Overrides{Config: map[string]string{"unsafe.accept.corruption": "true"}})
		defer r.overrides[node].Store(before)
	}
	r.must("node restarts", restart(r.node(node)))
	r.must("disk is replaced", err)
}

// awaitRecovery waits until a partition has a leader and a full ISR. With elect, it requests an unclean election while there is no leader.
func (r *run) awaitRecovery(tp topicPartition, elect bool) {
	r.awaitOnAll("partition recovers from a failed directory", func(node broker) error {
		s, err := r.partitionMetadata(node, tp)
		if err != nil || s.Leader > 0 && len(s.ISR) == len(s.Replicas) {
			return err
		}
		if s.Leader < 0 && elect {
			_, err = r.sendUncleanElection(node, tp)
		}
		return cmp.Or(err, errors.New(describe(tp, s)))
	})
}
