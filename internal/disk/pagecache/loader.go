// Package pagecache loads spans of files into the kernel's page cache, just before they are read or sent.
//
// A read that misses the cache starts the kernel's read-ahead. That reads the neighbouring records of other partitions too, and queues
// them at the device ahead of the producers' syncs. A Loader reads exactly the missing spans, joins adjacent ones, and lets the owner of the
// file decide when. Loading is only a hint: errors are left to the read that follows.
package pagecache

import "github.com/streambus/streambus/internal/system/env"

const (
	// BlockBytes is the largest read. Cloud disks count up to this much as one operation.
	BlockBytes = 256 << 10
	// minCost is what a small read counts for in a piece, because disks limit operations as well as bytes.
	minCost = 64 << 10
	// Until a span is missing, only one in smallPerProbe consecutive spans of a file is probed if they are below smallBytes.
	smallBytes    = 32 << 10
	smallPerProbe = 16
)

// Queue schedules the reads of a disk.
type Queue interface {
	// PieceBytes returns how much may be read at once.
	PieceBytes() int
	// Do calls piece, which reads that many bytes, when it is the caller's turn. cost is what they count for in PieceBytes.
	Do(bytes, cost int, piece func())
}

// File is an env.File whose spans a Loader loads. It ignores those of other files.
type File interface {
	// ReadQueue returns nil if the file is known to be in memory.
	ReadQueue() Queue
}

// Joins reports whether next starts so soon after the end of s that one read should cover both.
func Joins(s, next env.Span) bool {
	gap := next.Pos - s.Pos - int64(s.Len)
	return s.File == next.File && gap >= 0 && gap <= max(env.BlockSize, int64(next.Len)/8)
}

// Loader loads the spans that are added to it. They are complete after Flush. The zero value is ready to use.
type Loader struct {
	queue  Queue
	extent env.Span // adjacent spans that are not examined yet

	missed   bool
	probed   env.File
	unprobed int

	piece []env.Span
	cost  int
}

// Load loads spans.
func Load(spans ...env.Span) {
	var l Loader
	for _, s := range spans {
		l.Add(s)
	}
	l.Flush()
}

// Add may wait for the disk.
func (l *Loader) Add(s env.Span) {
	f, ok := s.File.(File)
	if !ok {
		return
	}
	if Joins(l.extent, s) {
		l.extent.Len = int(s.Pos-l.extent.Pos) + s.Len
		return
	}
	queue := f.ReadQueue()
	if queue == nil {
		return
	}
	l.endExtent()
	if queue != l.queue {
		l.readPiece()
	}
	l.queue = queue
	l.extent = s
}

// Flush waits until all spans are loaded.
func (l *Loader) Flush() {
	l.endExtent()
	l.readPiece()
}

// endExtent adds the missing blocks of the extent to the piece.
func (l *Loader) endExtent() {
	s := l.extent
	l.extent = env.Span{}
	if s.Len == 0 || !l.missed && l.seemsCached(s) {
		return
	}
	l.missed = true
	end := s.Pos + int64(s.Len)
	for pos := s.Pos &^ (env.BlockSize - 1); pos < end; pos += BlockBytes {
		block := env.Span{File: s.File, Pos: pos, Len: int(min(BlockBytes, end-pos))}
		if env.IsCached(block) {
			continue
		}
		cost := max(block.Len, minCost)
		if l.cost+cost > l.queue.PieceBytes() {
			l.readPiece()
		}
		l.piece = append(l.piece, block)
		l.cost += cost
	}
}

func (l *Loader) seemsCached(s env.Span) bool {
	l.unprobed++
	if s.Len < smallBytes && s.File == l.probed && l.unprobed < smallPerProbe {
		return true
	}
	l.probed = s.File
	l.unprobed = 0
	return env.IsCached(s)
}

func (l *Loader) readPiece() {
	piece := l.piece
	if len(piece) == 0 {
		return
	}
	bytes := 0
	for _, s := range piece {
		bytes += s.Len
	}
	l.queue.Do(bytes, l.cost, func() { env.PrefetchSpans(piece) })
	l.piece = piece[:0]
	l.cost = 0
}
