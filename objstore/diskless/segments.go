package diskless

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

const (
	// maxSegmentAge limits how long a partition with little traffic keeps the WAL objects of all others from being deleted.
	// Each segment gets up to a quarter less, so that the partitions do not all upload at once.
	maxSegmentAge = time.Hour
	// minRoundSegment is the size from which a segment is closed at the end of a round. Smaller ones are merged.
	minRoundSegment = 8 << 20
	// maxPieceBytes is the size of one round's batches that is not worth a merge. Their segment is closed after the next round instead.
	maxPieceBytes = 2 << 20
	// maxScanBytes limits what one call of Segments.Due reads from the log.
	maxScanBytes = 16 << 20
)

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
	pieces pieces

	closed    []segment
	open      segment // its end is where the scan continues
	openedAt  time.Time
	maxAge    time.Duration
	round     uint64
	lastRound bool       // see maxPieceBytes
	appended  mergeInput // the references in the open segment that are not inherited
}

type segment struct {
	end    kafkaproto.Offset
	newest kafkaproto.Timestamp
	bytes  int64
}

// NewSegments returns the segments of a log whose leader was just elected.
func (s *Service) NewSegments(logEnd kafkaproto.Offset, limits func() SegmentLimits) *Segments {
	return &Segments{s: s, limits: limits, pieces: pieces{cache: s.cache, inherited: logEnd}}
}

// Merge lets the node merge the partition's small segments with others, until stop is called. Unlike the other methods, it and stop may
// be called concurrently with Due.
func (g *Segments) Merge(id kafkaproto.TopicPartition) (stop func()) {
	m := &g.s.merger
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leaders[id] = &g.pieces
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.leaders[id] == &g.pieces {
			delete(m.leaders, id)
		}
	}
}

// Due returns the end of the closed segment that contains the offset from, or from if there is none. stable is the last
// stable offset.
func (g *Segments) Due(l *log.Log, from, stable kafkaproto.Offset) (kafkaproto.Offset, error) {
	ends := l.Ends()
	if g.open.end > ends.Written { // a mirror was truncated
		g.closed = nil
		g.open = segment{}
		g.pieces.discard()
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
	if age >= min(limits.Age, g.maxAge) || expired && age >= limits.RetentionInterval {
		g.closeSegment()
	}
	g.followRounds(ends.Local)
	for _, s := range g.closed {
		if s.end > from {
			return s.end, nil
		}
	}
	return from, err
}

// followRounds closes the open segment at the end of a round, or else offers it to the merger.
func (g *Segments) followRounds(localStart kafkaproto.Offset) {
	round := g.s.merger.round.Load()
	ended := g.round != round
	large := g.open.bytes >= minRoundSegment || g.lastRound
	if g.round = round; ended && large {
		g.closeSegment()
	}
	var open mergeInput
	if g.open.bytes > 0 && !large {
		open = g.appended
	}
	if unmerged := g.pieces.update(open, localStart); ended && unmerged >= maxPieceBytes {
		g.lastRound = true
	}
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
			g.maxAge = maxSegmentAge - time.Duration(g.s.o.Env.Rand.Uint64()%uint64(maxSegmentAge/4))
			g.round = g.s.merger.round.Load()
			g.lastRound = false
			g.appended = mergeInput{pieces: &g.pieces, first: max(b.BaseOffset(), g.pieces.inherited)}
		}
		g.open.end = b.NextOffset()
		g.open.bytes += size
		g.open.newest = max(g.open.newest, b.MaxTimestamp())
		if b.IsReference() {
			r, err := decode(b)
			if err != nil {
				return err
			}
			if g.open.end <= g.pieces.inherited {
				g.backdate(r.in.wal.epoch, now)
			} else {
				g.appended.log, g.appended.next = l, g.open.end
				g.appended.bytes += size
				g.s.merger.add(r.in)
			}
		}
		if g.s.o.Forked && g.open.end == g.pieces.inherited { // the parent does not keep their WAL objects
			g.closeSegment()
		}
	}
	return nil
}

// backdate derives the open segment's age from an inherited reference, so that elections do not postpone its upload.
func (g *Segments) backdate(epoch uint32, now time.Time) {
	wholeEpochs := int64(g.s.o.Epoch()) - int64(epoch) - 1
	if uploaded := now.Add(-time.Duration(wholeEpochs) * g.s.o.EpochInterval); uploaded.Before(g.openedAt) {
		g.openedAt = uploaded
	}
}

func (g *Segments) closeSegment() {
	if g.open.bytes > 0 {
		if g.open.newest < 0 { // in the place of Kafka's modification time
			g.open.newest = kafkaproto.Timestamp(g.s.o.Env.Clock.Now().UnixMilli())
		}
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
		if s.newest >= before {
			break
		}
		end = s.end
	}
	return end
}
