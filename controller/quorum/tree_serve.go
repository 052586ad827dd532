package quorum

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
)

// Kinds of frames that a source sends to a follower. docs/format/follow.md specifies the encoding.
const (
	frameView     byte = 1
	frameBatch    byte = 2 // the term (8 bytes), then the batch; the frame's id is its index
	frameSnapshot byte = 3 // the next chunk of a snapshot; an empty chunk is a keepalive
)

const (
	// viewInterval is how often a source repeats its view, to show that it works. It sends a new leader at once.
	viewInterval = sourceTimeout / 4
	// Limits of recentBatches. A follower that is further behind gets a snapshot.
	maxRecentBytes   = 8 << 20
	maxRecentBatches = 4096
	// maxSnapshotSenders keeps many brokers that start at once from using all processors of a voter.
	maxSnapshotSenders = 2
	snapshotChunkBytes = 1 << 20
)

// recentBatches holds the most recently applied batches, without gaps. They are encoded once, as the frames that all
// followers receive.
type recentBatches struct {
	mu      sync.Mutex
	batches []recentBatch
	bytes   int
	first   fingerprint   // of the image before the first batch
	last    uint64        // LastIndex of the image
	grown   chan struct{} // closed when last changes; nil if no source is waiting
}

type recentBatch struct {
	base, index uint64
	checksum    uint64 // of the image after the batch
	frame       []byte
}

func (b recentBatch) result() fingerprint { return fingerprint{b.index, b.checksum} }

// add appends the batch that was just applied, and evicts the oldest ones beyond the limits.
func (r *recentBatches) add(result fingerprint, term uint64, data []byte) {
	if len(data) > maxRecentBytes {
		r.reset(result)
		return
	}
	index := result.Index
	f := frame{index, frameBatch, append(binary.BigEndian.AppendUint64(nil, term), data...)}.bytes()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches, r.bytes = append(r.batches, recentBatch{r.last, index, result.Checksum, f}), r.bytes+len(f)
	for r.bytes > maxRecentBytes || len(r.batches) > maxRecentBatches {
		r.bytes -= len(r.batches[0].frame)
		r.first = r.batches[0].result()
		r.batches[0] = recentBatch{}
		r.batches = r.batches[1:]
	}
	r.moveTo(index)
}

// reset discards all batches, because they do not lead to the given image.
func (r *recentBatches) reset(image fingerprint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches, r.bytes = nil, 0
	r.first = image
	r.moveTo(image.Index)
}

// fingerprintAt returns the fingerprint of the last image up to an index. It is zero if that is no longer retained.
func (r *recentBatches) fingerprintAt(index uint64) fingerprint {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := sort.Search(len(r.batches), func(i int) bool { return r.batches[i].index > index }); n > 0 {
		return r.batches[n-1].result()
	}
	if r.first.Index <= index {
		return r.first
	}
	return fingerprint{}
}

func (r *recentBatches) moveTo(index uint64) {
	r.last = index
	if r.grown != nil {
		close(r.grown)
		r.grown = nil
	}
}

// after returns the batch whose base is the given index. If there is none yet, it returns a channel that is closed when
// one may have been added. It returns neither if the batch is no longer retained, so that the follower needs a
// snapshot.
func (r *recentBatches) after(index uint64) (recentBatch, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index >= r.last {
		if r.grown == nil {
			r.grown = make(chan struct{})
		}
		return recentBatch{}, r.grown
	}
	if i, ok := slices.BinarySearchFunc(r.batches, index, func(b recentBatch, base uint64) int { return cmp.Compare(b.base, base) }); ok {
		return r.batches[i], nil
	}
	return recentBatch{}, nil
}

// source sends the metadata to one follower. It has no queue, so a slow follower blocks only its own goroutine.
type source struct {
	*inboundConn
	index   uint64 // of the last batch that the follower has
	ticks   <-chan time.Time
	changed <-chan struct{} // closed when the leader in the last view may have changed
}

// serveFollower serves a metadata follower until its connection or the quorum is closed.
func serveFollower(to *inboundConn) {
	_ = to.conn.SetReadDeadline(time.Now().Add(helloTimeout))
	first, err := readFrame(to.conn)
	if err != nil || first.kind != notifyIndex {
		return
	}
	ticker := time.NewTicker(viewInterval)
	defer ticker.Stop()
	s := &source{inboundConn: to, index: first.id, ticks: ticker.C}
	for err = s.sendView(); err == nil; {
		err = s.sendNext()
	}
}

// sendNext sends a view if one is due, and otherwise the follower's next batch or a snapshot. If there is nothing to
// send, it waits.
func (s *source) sendNext() error {
	if s.q.divergence.found() {
		return controller.ErrDiverged
	}
	select {
	case <-s.ticks:
		return s.sendView()
	default:
	}
	batch, grown := s.q.fsm.recent.after(s.index)
	switch {
	case batch.frame != nil:
		s.index = batch.index
		return s.send(batch.frame)
	case grown == nil:
		return s.sendSnapshot()
	}
	select {
	case <-grown:
		return nil
	case <-s.q.closing:
		return errClosed
	case <-s.changed:
	case <-s.ticks:
	}
	return s.sendView()
}

// sendView sends the leader and the members. A source that knows no leader, or has lost its own source, sends an empty
// frame, so that its followers switch to another.
func (s *source) sendView() error {
	q := s.q
	leader, changed := q.leader.watch()
	s.changed = changed
	f := frame{kind: frameView}
	if leader.known && !q.follower.sourceLost.Load() {
		f.body = q.currentView(leader).bytes()
	}
	return s.send(f.bytes())
}

// sendSnapshot sends the current image. While it waits for one of the maxSnapshotSenders slots, it sends keepalives.
func (s *source) sendSnapshot() error {
	for {
		select {
		case s.q.fsm.snapshotSenders <- struct{}{}:
			image := s.q.fsm.image.Load()
			s.index = image.LastIndex()
			err := image.WriteSnapshot(s)
			<-s.q.fsm.snapshotSenders
			return err
		case <-s.ticks:
			if err := s.send(frame{kind: frameSnapshot}.bytes()); err != nil {
				return err
			}
		}
	}
}

// Write sends snapshot bytes, split into chunks.
func (s *source) Write(b []byte) (n int, err error) {
	for chunk := range slices.Chunk(b, snapshotChunkBytes) {
		if err := s.send(frame{kind: frameSnapshot, body: chunk}.bytes()); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

func (s *source) send(b []byte) error {
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := s.conn.Write(b)
	return err
}
