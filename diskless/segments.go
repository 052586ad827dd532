package diskless

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

const (
	// maxSegmentAge limits how long a partition with little traffic keeps the WAL objects of all others from being deleted.
	maxSegmentAge = time.Hour
	// minRoundBytes keeps a small cache from causing a stream of tiny tiered objects.
	minRoundBytes = 64 << 20
	// maxRoundObjects ends a round of many small WAL objects before the cache's limit on files is reached.
	maxRoundObjects = 50_000
	// maxScanBytes limits what one call of Segments.Due reads from the log.
	maxScanBytes = 16 << 20
)

// rounds makes all leaders of a node close their segments while the cache still has the WAL objects. Each object holds
// a little of many partitions, so otherwise it would be downloaded again for each of them.
type rounds struct {
	maxBytes int64
	current  atomic.Uint64

	mu      sync.Mutex
	objects map[objectID]bool // referenced in the current round
	bytes   int64
}

func (r *rounds) add(object extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.objects[object.wal] {
		return
	}
	if r.objects == nil {
		r.objects = map[objectID]bool{}
	}
	r.objects[object.wal] = true
	if r.bytes += int64(object.size); r.bytes >= r.maxBytes || len(r.objects) >= maxRoundObjects {
		r.objects = nil
		r.bytes = 0
		r.current.Add(1)
	}
}

// SegmentLimits are a topic's limits on the records that are not in tiered storage yet.
type SegmentLimits struct {
	Bytes int64
	Age   time.Duration
	// Retention also closes a segment whose timestamps are all older than this, once it is RetentionInterval old. Only
	// tiered records can expire. Negative means no limit.
	Retention, RetentionInterval time.Duration
}

// Segments divides a leader's log into segments for tiered storage. It replaces the log's own division, which would
// count the bytes of the references. It is valid for one leader epoch, and not safe for concurrent use.
type Segments struct {
	s      *Service
	limits func() SegmentLimits
	// inherited is the log end offset at the election. On a forked timeline, earlier records are due at once.
	inherited kafkaproto.Offset

	closed   []segment
	open     segment // its end is where the scan continues
	openedAt time.Time
	round    uint64
}

type segment struct {
	end    kafkaproto.Offset
	newest kafkaproto.Timestamp
	bytes  int64
}

// NewSegments returns the segments of a log whose leader was just elected.
func (s *Service) NewSegments(logEnd kafkaproto.Offset, limits func() SegmentLimits) *Segments {
	return &Segments{s: s, limits: limits, inherited: logEnd}
}

// Due returns the end of the closed segment that contains the offset from, or from if there is none. stable is the last
// stable offset.
func (g *Segments) Due(l *log.Log, from, stable kafkaproto.Offset) (kafkaproto.Offset, error) {
	ends := l.Ends()
	if g.open.end > ends.Written { // a mirror was truncated
		g.closed = nil
		g.open = segment{}
	}
	if start := max(from, ends.Local); g.open.end <= start {
		g.open = segment{end: start}
	}
	for len(g.closed) > 0 && g.closed[0].end <= ends.Local {
		g.closed = g.closed[1:]
	}
	limits := g.limits()
	now := g.s.o.Env.Clock.Now()
	err := g.scan(l, stable, min(limits.Bytes, g.s.segments.bytes), now)
	age := now.Sub(g.openedAt)
	expired := limits.Retention >= 0 && g.open.newest >= 0 && now.Sub(time.UnixMilli(int64(g.open.newest))) > limits.Retention
	if age >= min(limits.Age, maxSegmentAge) || expired && age >= limits.RetentionInterval || g.round != g.s.rounds.current.Load() {
		g.closeSegment()
	}
	for _, s := range g.closed {
		if s.end > from {
			return s.end, nil
		}
	}
	return from, err
}

func (g *Segments) scan(l *log.Log, stable kafkaproto.Offset, maxBytes int64, now time.Time) error {
	scanned := 0
	for b, err := range l.Batches(g.open.end, stable) {
		if err != nil || scanned >= maxScanBytes {
			return err
		}
		scanned += len(b)
		size := int64(RecordBytes(b))
		if g.open.bytes+size > maxBytes {
			g.closeSegment()
		}
		if g.open.bytes == 0 {
			g.openedAt = now
			g.open.newest = kafkaproto.NoTimestamp
			g.round = g.s.rounds.current.Load()
		}
		g.open.end = b.NextOffset()
		g.open.bytes += size
		g.open.newest = max(g.open.newest, b.MaxTimestamp())
		if b.IsReference() {
			r, err := decode(b)
			if err != nil {
				return err
			}
			g.s.rounds.add(r.in)
			g.backdate(r.in.wal.epoch, now)
		}
		if g.s.o.Forked && g.open.end == g.inherited {
			g.closeSegment()
		}
	}
	return nil
}

// backdate derives the open segment's age from an inherited reference, so that elections do not postpone its upload.
func (g *Segments) backdate(epoch uint32, now time.Time) {
	if g.open.end > g.inherited {
		return
	}
	wholeEpochs := int64(g.s.o.Epoch()) - int64(epoch) - 1
	if uploaded := now.Add(-time.Duration(wholeEpochs) * g.s.o.EpochInterval); uploaded.Before(g.openedAt) {
		g.openedAt = uploaded
	}
}

func (g *Segments) closeSegment() {
	if g.open.bytes > 0 {
		g.closed = append(g.closed, g.open)
		g.open.bytes = 0
	}
}

// Backlog returns the number and size of the closed segments above an offset, and the size of the open one, as of the
// last call of Due.
func (g *Segments) Backlog(from kafkaproto.Offset) (closed int, closedBytes, openBytes int64) {
	for _, s := range g.closed {
		if s.end > from {
			closed++
			closedBytes += s.bytes
		}
	}
	if g.open.end > from {
		openBytes = g.open.bytes
	}
	return closed, closedBytes, openBytes
}

// Expired returns the end of the leading closed segments whose timestamps are all before a time, or 0.
func (g *Segments) Expired(before kafkaproto.Timestamp) (end kafkaproto.Offset) {
	for _, s := range g.closed {
		if s.newest < 0 || s.newest >= before {
			break
		}
		end = s.end
	}
	return end
}
