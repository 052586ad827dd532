package partition

import (
	"math"
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// replicaChecker decides for compaction whether tombstones and transaction markers may expire. It uses the metadata,
// which followers have too, because any of them may be the leader when a lagging replica returns.
type replicaChecker struct{ m *Manager }

// FullyReplicated implements log.ReplicaChecker. A copy in another log directory counts as a lagging replica.
func (c replicaChecker) FullyReplicated(id kafkaproto.TopicPartition) bool {
	image := c.m.image.Load()
	if p, err := c.m.Partition(id); err != nil || p.moving() != nil {
		return false
	}
	p, ok := image.Partition(id)
	return ok && len(p.ISR) == len(p.Replicas)
}

// TombstoneLimit implements log.TombstoneLimiter. The former source of a switched link must receive a tombstone before it expires here.
// After `link back`, it would otherwise keep the key.
func (c replicaChecker) TombstoneLimit(id kafkaproto.TopicPartition) kafkaproto.Offset {
	p, err := c.m.Partition(id)
	switch {
	case err != nil:
		return 0
	case p.topic.Load().log.Internal || !c.m.returnHold.applies(c.m.image.Load()):
		return math.MaxInt64
	}
	return kafkaproto.Offset(p.returned.Load())
}

// ReleaseTombstones records that the former source of a switched link has the records below an offset.
func (p *Partition) ReleaseTombstones(below kafkaproto.Offset) { p.returned.Store(int64(below)) }

// returnHold caches Options.MayReturn, which decodes the link's settings.
type returnHold struct {
	mayReturn func(*controller.Link) bool

	mu     sync.Mutex
	link   *controller.Link
	result bool
}

// applies reports whether the cluster may return to a former source.
func (h *returnHold) applies(image *controller.Image) bool {
	l := image.SwitchedLink()
	if l == nil || h.mayReturn == nil {
		return l != nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.link != l {
		h.link = l
		h.result = h.mayReturn(l)
	}
	return h.result
}

// discardStaleCopy deletes the existing log of a compacted partition that a reassignment is adding to this node. The log may date from
// an earlier assignment that ended while the node was down, and tombstones and markers have been expiring since. An interrupted copy
// looks the same, and starts over too. Without a leader the log stays, because it may be the best copy left.
func (s *applyStep) discardStaleCopy(w missingLog) error {
	self := s.m.nodeID
	p, ok := s.next.Partition(w.id)
	if !ok || !w.into.settings.log.Compact || p.Leader == controller.NoLeader {
		return nil
	}
	if !slices.Contains(p.Adding, self) || slices.Contains(p.ISR, self) || slices.Contains(p.ELR, self) {
		return nil
	}
	for _, d := range s.m.dirs {
		if d.hasLog(w.id) && d.Failed() == nil {
			if err := deleteDurably(d, w.id); err != nil {
				return err
			}
		}
	}
	return nil
}
