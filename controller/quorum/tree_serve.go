package quorum

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

// Kinds of frames that a source sends to a follower. docs/format/follow.md has the bytes.
const (
	sendView     byte = 1
	sendBatch    byte = 2 // its index is the frame's id; term (8 bytes), batch
	sendSnapshot byte = 3 // the next part of one; an empty part says that the source is alive
)

const (
	viewInterval = 250 * time.Millisecond
	// A follower that is further behind than this gets a snapshot.
	maxRecentBytes   = 8 << 20
	maxRecentBatches = 4096
	// maxSnapshotSenders keeps many brokers that start at once from taking all processors of a voter.
	maxSnapshotSenders = 2
	snapshotPart       = 1 << 20
)

// recentBatches are the last batches that were applied here, without a gap, as the frames that all followers are sent.
type recentBatches struct {
	mu      sync.Mutex
	batches []recentBatch
	bytes   int
	last    uint64        // LastIndex of the image
	grown   chan struct{} // closed when last changes; nil if nobody waits
}

type recentBatch struct {
	base, index uint64
	frame       []byte
}

// add notes the batch that was applied next.
func (r *recentBatches) add(index, term uint64, data []byte) {
	if len(data) > maxRecentBytes {
		r.restart(index)
		return
	}
	f := frame{index, sendBatch, append(binary.BigEndian.AppendUint64(nil, term), data...)}.bytes()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches, r.bytes = append(r.batches, recentBatch{r.last, index, f}), r.bytes+len(f)
	for r.bytes > maxRecentBytes || len(r.batches) > maxRecentBatches {
		r.bytes -= len(r.batches[0].frame)
		r.batches[0] = recentBatch{}
		r.batches = r.batches[1:]
	}
	r.moveTo(index)
}

// restart forgets all batches, because they don't lead to the image with that index.
func (r *recentBatches) restart(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches, r.bytes = nil, 0
	r.moveTo(index)
}

func (r *recentBatches) moveTo(index uint64) {
	r.last = index
	if r.grown != nil {
		close(r.grown)
		r.grown = nil
	}
}

// after returns the batch that rests on an index. If there is none yet, it returns a channel to wait for. It returns neither if only a snapshot
// leads on from there.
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

// source sends the metadata to one follower. It queues nothing: a slow follower holds up only its own goroutine.
type source struct {
	*served
	index   uint64 // of the last batch that the follower has
	ticks   <-chan time.Time
	changed <-chan struct{} // the leader is not the one in the last view any more
}

// sendEvents serves a follower until its connection or the quorum is closed.
func sendEvents(to *served) {
	_ = to.conn.SetReadDeadline(time.Now().Add(helloTimeout))
	first, err := readFrame(to.conn)
	if err != nil || first.kind != tellIndex {
		return
	}
	ticker := time.NewTicker(viewInterval)
	defer ticker.Stop()
	s := &source{served: to, index: first.id, ticks: ticker.C}
	for err = s.sendView(); err == nil; {
		err = s.sendNext()
	}
}

// sendNext sends a view if one is due, else what the follower lacks. If there is nothing to send, it waits.
func (s *source) sendNext() error {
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

// sendView sends who leads. A source that does not know that, or has lost its own source, sends an empty frame.
func (s *source) sendView() error {
	q := s.q
	q.mu.Lock()
	leader := q.leader
	s.changed = q.changed
	q.mu.Unlock()
	f := frame{kind: sendView}
	if leader.known && !q.follower.lost.Load() {
		f.body = view{leader, q.servers()}.bytes()
	}
	return s.send(f.bytes())
}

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
			if err := s.send(frame{kind: sendSnapshot}.bytes()); err != nil {
				return err
			}
		}
	}
}

// Write sends bytes of a snapshot.
func (s *source) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, snapshotPart) {
		if err := s.send(frame{kind: sendSnapshot, body: part}.bytes()); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

func (s *source) send(b []byte) error {
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := s.conn.Write(b)
	return err
}
