package modeltest

import (
	"fmt"
	"slices"
	"time"
)

// slowDisk delays every sync of one broker, by far less than the stall timeout. While writes continue, the broker must leave the ISRs that
// can spare it. The other partitions need it, and must stay writable.
type slowDisk struct {
	conditions
	Node   int32
	SyncMs int
}

func (op *slowDisk) generate(g *generator) {
	*op = slowDisk{g.conditions(), g.node(), pick(g, 500, 1000)}
}

func (op *slowDisk) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	r.disks[op.Node].Load().Set(beforeSyncs(func(string) { time.Sleep(time.Duration(op.SyncMs) * time.Millisecond) }))
	for _, p := range r.partitions() {
		if len(ph.before[p.topicPartition].Replicas) <= max(ph.minISR(p.topicPartition), 2) {
			continue // speed is not worth being left with a single copy
		}
		r.await("slow disk leaves the ISRs that can spare it", func() error {
			r.writeAs(serviceCheck, p, "+", nil)
			s, err := r.partitionMetadata(anyBroker{}, p.topicPartition)
			if err == nil && slices.Contains(s.ISR, op.Node) {
				return fmt.Errorf("node %d is slow, but %s", op.Node, describe(p.topicPartition, s))
			}
			return err
		})
	}
	serving := leaders{}
	for _, tp := range r.allPartitions() {
		serving[tp] = ph.awaitLeader(tp)
	}
	ph.checkService(serving)
	ph.end()
}
