package modeltest

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// disks has the file system of each node's current process, by node ID.
type disks [maxNodeID + 1]atomic.Pointer[env.FaultFS]

func (d *disks) wrap(node int, inner env.FS) env.FS {
	fs := env.NewFaultFS(inner)
	d[node].Store(fs)
	return fs
}

// hangDisk blocks the writes of one of a partition's replicas. Its node must leave all ISRs by itself, and then counts as the stopped node:
// the next stopNode, wipeNode, startNode or hangDisk resumes the disk. With Kill, the node loses power before that.
type hangDisk struct {
	target
	Replica int    // position among the partition's replicas, modulo their number
	Files   string // "raft", "logs" (the replica's directory without the Raft store) or "all"
	Kill    bool   `json:",omitempty"`
	startNode
}

func (op *hangDisk) generate(g *generator) {
	*op = hangDisk{target: g.target(), Replica: g.IntN(6), Files: pick(g, "raft", "logs", "all"), Kill: g.oneIn(4)}
	op.startNode.generate(g)
}

func (op *hangDisk) apply(r *run) {
	op.startNode.apply(r)
	p := r.partition(op.target)
	r.awaitFullISR()
	r.awaitLogDirMoves()
	var state kmsg.MetadataResponseTopicPartition
	r.await("metadata is available", func() (err error) {
		state, err = r.partitionMetadata(anyBroker{}, p.topicPartition)
		return err
	})
	node := state.Replicas[op.Replica%len(state.Replicas)]
	dir := r.logDirOf(p.topicPartition, node)
	r.resumeDisk = r.disks[node].Load().Hang(func(name string) bool {
		raft := strings.Contains(name, "/raft")
		return op.Files == "all" || op.Files == "raft" && raft || op.Files == "logs" && !raft && strings.HasPrefix(name, dir)
	})
	r.down = node

	// Only a write reveals the stall. The leader may never respond to this one.
	conn, err := net.Dial("tcp", r.addrs[state.Leader-1])
	r.must("leader accepts connections", err)
	defer conn.Close()
	_, err = conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, produceRequest(p, r.newBatch(p, "+", nil).encode(noProducer, -1)), 0))
	r.must("leader accepts connections", err)
	r.setConfigs(kmsg.ConfigResourceTypeBroker, "", map[string]string{"slow.request.ms": fmt.Sprint(60_000 + r.batches)})

	r.awaitOutOfISRs(node)
	for _, p := range r.partitions() {
		r.writePlain(p, "+", nil)
	}
	if op.Kill {
		r.node(node).Kill()
		r.resumeDisk()
		r.resumeDisk = nil
	}
}

func (r *run) logDirOf(tp topicPartition, node int32) (path string) {
	r.await("replica has a log directory", func() error {
		dirs, err := r.describeLogDirs(broker(node))
		for _, dir := range dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					if t.Topic == tp.name && p.Partition == tp.index {
						path = dir.Dir
						return nil
					}
				}
			}
		}
		return fmt.Errorf("node %d does not list %v (error: %v)", node, tp, err)
	})
	return path
}

func (r *run) awaitOutOfISRs(hung int32) {
	r.awaitOnAll("node with a stalled disk leaves the ISRs", func(node broker) error {
		for _, tp := range r.allPartitions() {
			state, err := r.partitionMetadata(node, tp)
			if err != nil {
				return err
			}
			if state.Leader < 0 || slices.Contains(state.ISR, hung) {
				return fmt.Errorf("%v has leader %d, ISR %v", tp, state.Leader, state.ISR)
			}
		}
		return nil
	})
}

// resumeHungNode lets the disk continue. The node must return without a restart.
func (r *run) resumeHungNode() {
	r.resumeDisk()
	r.resumeDisk = nil
	r.down = 0
	r.awaitFullISR()
}
