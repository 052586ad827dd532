package partition

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
)

// fetchers are the lanes with which this node follows other nodes. It has at most num.replica.fetchers lanes for each of them, whatever
// the number of partitions, and as many again for replicas outside the ISR. These may have a whole log to read from disk, and in a common
// lane each of their answers would hold up the records that producers wait for.
type fetchers struct {
	m *Manager

	mu     sync.Mutex // before lane.mu; taken with no other lock of a partition held but role
	lanes  map[laneID]*lane
	closed bool
	ended  sync.WaitGroup
}

type laneID struct {
	node   int32
	number int
}

// lane fetches some of the partitions that another node leads. It has a goroutine, which ends when the lane has no partitions left, and
// the leader has been told.
type lane struct {
	m      *Manager
	id     laneID
	ctx    context.Context // ends with the lane
	cancel context.CancelFunc
	wake   chan struct{} // todo or removed is not empty
	moved  chan struct{} // the ends of one of the lane's logs have moved

	answeredAt atomic.Int64 // Manager.elapsed at the leader's last answer

	mu      sync.Mutex // taken with Partition.mu held; takes none itself
	members int
	added   bool // a partition was added since the last takeQueued
	todo    []*following
	removed []*following
}

// laneOf returns the lane of a partition: a hash spreads the partitions of a leader over its lanes.
func (s *fetchers) laneOf(f *following) laneID {
	h := fnv.New32a()
	_, _ = h.Write(f.p.id.Topic[:])
	_, _ = h.Write(binary.BigEndian.AppendUint32(nil, uint32(f.p.id.Partition)))
	number := int(h.Sum32() % uint32(s.m.replica.lanes))
	if !f.inISR.Load() {
		number += s.m.replica.lanes
	}
	return laneID{f.metadataLeader.id, number}
}

// add begins to fetch a partition.
func (s *fetchers) add(f *following) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.assign(f)
	}
}

// transfer moves a partition that its lane has released (round.handOver) to the lane that it now belongs in.
func (s *fetchers) transfer(f *following) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && f.current() { // otherwise remove is called for the old lane
		s.assign(f)
	}
}

// assign makes a partition a member of its lane, and of no other. s.mu is held.
func (s *fetchers) assign(f *following) {
	id := s.laneOf(f)
	l := s.lanes[id]
	if l == nil {
		l = &lane{m: s.m, id: id, wake: make(chan struct{}, 1), moved: make(chan struct{}, 1)}
		l.ctx, l.cancel = context.WithCancel(s.m.ctx)
		if s.lanes == nil {
			s.lanes = make(map[laneID]*lane)
		}
		s.lanes[id] = l
		s.ended.Go(l.run)
	}
	l.mu.Lock()
	l.members++
	l.added = true
	l.mu.Unlock()
	f.p.mu.Lock()
	if f.lane != nil {
		f.lane.withdraw(f)
		l.answeredAt.CompareAndSwap(0, f.lane.answeredAt.Load()) // both lanes have the same leader
	}
	f.lane = l
	l.push(f)
	f.p.mu.Unlock()
}

// remove ends fetching a partition. Answers that arrive later are ignored, because f is no longer current.
func (s *fetchers) remove(f *following) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.p.mu.Lock()
	l := f.lane
	f.p.mu.Unlock()
	if l == nil {
		return
	}
	l.mu.Lock()
	l.members--
	l.removed = append(l.removed, f)
	l.mu.Unlock()
	signalOne(l.wake)
}

// removeIfEmpty removes a lane if it has no partitions, and returns whether it did.
func (s *fetchers) removeIfEmpty(l *lane) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.members > 0 {
		return false
	}
	if s.lanes[l.id] == l {
		delete(s.lanes, l.id)
	}
	return true
}

// close ends all lanes; the Manager's context has ended.
func (s *fetchers) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.ended.Wait()
}

// push queues a partition, for the lane to include it in its next request. Partition.mu is held, so that l is still its lane.
func (l *lane) push(f *following) {
	l.mu.Lock()
	if !f.queued {
		f.queued = true
		l.todo = append(l.todo, f)
	}
	l.mu.Unlock()
	signalOne(l.wake)
}

// withdraw ends the membership of a partition that moves to another lane.
func (l *lane) withdraw(f *following) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.members--
	if f.queued {
		f.queued = false
		l.todo = slices.DeleteFunc(l.todo, func(queued *following) bool { return queued == f })
	}
}

// takeQueued empties todo and removed, and returns what was in them. added says that todo has partitions that are new in the lane.
func (l *lane) takeQueued() (todo, removed []*following, added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	todo, removed, added = l.todo, l.removed, l.added
	l.todo, l.removed, l.added = nil, nil, false
	for _, f := range todo {
		f.queued = false
	}
	return todo, removed, added
}

// signalOne wakes the goroutine that waits for c, a channel with room for one. It never blocks.
func signalOne(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (f *following) key() kafkaproto.TopicPartition { return f.p.id }
