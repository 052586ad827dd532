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

// fetcherManager owns the fetchers with which this node replicates from other nodes, like Kafka's
// ReplicaFetcherManager. For each leader node, it has at most num.replica.fetchers fetchers for replicas in the ISR,
// and as many again for replicas outside it. The latter may have a whole log to read from disk. In a shared fetcher,
// each of their responses would delay the records that producers are waiting for.
type fetcherManager struct {
	m         *Manager
	perLeader atomic.Uint32 // num.replica.fetchers

	mu     sync.Mutex // acquired before fetcher.mu; the caller may hold Partition.roleMu, but no other partition lock
	byID   map[fetcherID]*fetcher
	closed bool
	wg     sync.WaitGroup
}

type fetcherID struct {
	node   int32
	number int
}

// fetcher replicates some of the partitions that one other node leads, over its own connection. It corresponds to
// Kafka's ReplicaFetcherThread. This struct is the part that other goroutines use to queue partitions, and fetchCycle
// is the state of its requests. Its goroutine exits when it has no partitions left and has closed its fetch session.
type fetcher struct {
	m          *Manager
	id         fetcherID
	ctx        context.Context // cancelled when the fetcher stops
	cancel     context.CancelFunc
	wake       chan struct{} // signals that todo or removed is not empty
	logUpdated chan struct{} // signals that the positions of one of the fetcher's logs have changed

	lastResponseAt atomic.Int64 // Manager.elapsed at the leader's last response

	mu      sync.Mutex // acquired under Partition.mu; no other lock is acquired under it
	members int
	added   bool // a partition was added since the last takeQueued
	todo    []*followerState
	removed []*followerState
}

// fetcherFor returns the ID of the fetcher for a partition. A hash spreads the partitions of one leader over its
// fetchers.
func (s *fetcherManager) fetcherFor(f *followerState) fetcherID {
	h := fnv.New32a()
	_, _ = h.Write(f.p.id.Topic[:])
	_, _ = h.Write(binary.BigEndian.AppendUint32(nil, uint32(f.p.id.Partition)))
	count := s.perLeader.Load()
	number := h.Sum32() % count
	if !f.inISR.Load() {
		number += count
	}
	return fetcherID{f.metadataLeader.id, int(number)}
}

// resize applies the current num.replica.fetchers. It only queues the partitions: each fetcher then hands over those
// that now belong to another, as after a change of the ISR, and exits if it has none left. No lock but applyMu is held.
func (s *fetcherManager) resize() {
	count := uint32(max(s.m.config.Int("num.replica.fetchers"), 1))
	if s.perLeader.Swap(count) == count {
		return
	}
	for _, p := range s.m.Partitions() {
		p.mu.Lock()
		if f := p.follower; f != nil && f.fetcher != nil {
			f.fetcher.push(f)
		}
		p.mu.Unlock()
	}
}

// add starts fetching a partition.
func (s *fetcherManager) add(f *followerState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.assign(f)
	}
}

// transfer assigns a partition that its fetcher has released (fetchCycle.handOver) to its new fetcher.
func (s *fetcherManager) transfer(f *followerState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && f.isCurrent() { // otherwise remove is called for the old fetcher
		s.assign(f)
	}
}

// assign adds a partition to its fetcher, which it starts if necessary, and removes it from any other. s.mu is held.
func (s *fetcherManager) assign(f *followerState) {
	id := s.fetcherFor(f)
	fr := s.byID[id]
	if fr == nil {
		fr = &fetcher{m: s.m, id: id, wake: make(chan struct{}, 1), logUpdated: make(chan struct{}, 1)}
		fr.ctx, fr.cancel = context.WithCancel(s.m.ctx)
		if s.byID == nil {
			s.byID = make(map[fetcherID]*fetcher)
		}
		s.byID[id] = fr
		s.wg.Go(fr.run)
	}
	fr.mu.Lock()
	fr.members++
	fr.added = true
	fr.mu.Unlock()
	f.p.mu.Lock()
	if f.fetcher != nil {
		f.fetcher.withdraw(f)
		fr.lastResponseAt.CompareAndSwap(0, f.fetcher.lastResponseAt.Load()) // both fetchers have the same leader
	}
	f.fetcher = fr
	fr.push(f)
	f.p.mu.Unlock()
}

// remove stops fetching a partition. Responses that arrive later are ignored, because f is no longer current.
func (s *fetcherManager) remove(f *followerState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.p.mu.Lock()
	fr := f.fetcher
	f.p.mu.Unlock()
	if fr == nil {
		return
	}
	fr.mu.Lock()
	fr.members--
	fr.removed = append(fr.removed, f)
	fr.mu.Unlock()
	signalOne(fr.wake)
}

// removeIfEmpty removes a fetcher if it has no partitions, and reports whether it did.
func (s *fetcherManager) removeIfEmpty(fr *fetcher) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	fr.mu.Lock()
	defer fr.mu.Unlock()
	if fr.members > 0 {
		return false
	}
	if s.byID[fr.id] == fr {
		delete(s.byID, fr.id)
	}
	return true
}

// close waits for all fetchers to exit. The Manager's context is already cancelled.
func (s *fetcherManager) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.wg.Wait()
}

// push queues a partition for the fetcher's next request. Partition.mu is held, so that the partition cannot change
// fetchers meanwhile.
func (fr *fetcher) push(f *followerState) {
	fr.mu.Lock()
	if !f.queued {
		f.queued = true
		fr.todo = append(fr.todo, f)
	}
	fr.mu.Unlock()
	signalOne(fr.wake)
}

// withdraw removes a partition that is moving to another fetcher.
func (fr *fetcher) withdraw(f *followerState) {
	fr.mu.Lock()
	defer fr.mu.Unlock()
	fr.members--
	if f.queued {
		f.queued = false
		fr.todo = slices.DeleteFunc(fr.todo, func(queued *followerState) bool { return queued == f })
	}
}

// takeQueued empties todo and removed, and returns their contents. added reports whether todo has partitions that are
// new to the fetcher.
func (fr *fetcher) takeQueued() (todo, removed []*followerState, added bool) {
	fr.mu.Lock()
	defer fr.mu.Unlock()
	todo, removed, added = fr.todo, fr.removed, fr.added
	fr.todo, fr.removed, fr.added = nil, nil, false
	for _, f := range todo {
		f.queued = false
	}
	return todo, removed, added
}

// signalOne wakes the goroutine that waits on c, a channel of capacity 1. It never blocks.
func signalOne(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (f *followerState) key() kafkaproto.TopicPartition { return f.p.id }
