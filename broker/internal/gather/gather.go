// Package gather reads many small file spans into a buffer with few system calls.
//
// The WAL interleaves the batches of all partitions, while a fetch response lists them partition by partition. Spans that are far apart
// in the response are therefore often neighbours in the file. A Plan sorts the spans by file position, reads each run of neighbours with
// one call, and copies them to their places.
package gather

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/env"
)

const (
	// MaxSpanBytes is the length from which a span is read directly, because a second copy would cost more than the system call.
	MaxSpanBytes = 8 << 10
	// maxGap is the longest gap within a run. It is less than a page, so a run touches no page that its spans do not.
	maxGap = 4095
	// runBytes is the maximum length of a run. The scratch buffer fits into a processor's L2 cache.
	runBytes = 128 << 10
)

// A sort key holds a file's ordinal, a position and an index into Plan.pieces, since integers sort several times faster than structs.
// Ordinal and position may be truncated: the order affects only the number of calls.
const (
	indexBits    = 24
	positionBits = 32
	maxFiles     = 1 << (64 - positionBits - indexBits)
)

// Plan is a list of deferred reads, at most 1<<24.
type Plan struct {
	pieces []piece
	keys   []uint64
	files  []env.File
}

type piece struct {
	env.Span
	at int // in the destination
}

var (
	plans     = sync.Pool{New: func() any { return new(Plan) }}
	scratches = sync.Pool{New: func() any { return new([runBytes]byte) }}
)

// NewPlan returns an empty plan.
func NewPlan() *Plan { return plans.Get().(*Plan) }

// Add schedules a span to be read to an offset of the destination.
func (p *Plan) Add(span env.Span, at int) {
	file := slices.Index(p.files, span.File)
	if file < 0 {
		if file = len(p.files); file < maxFiles {
			p.files = append(p.files, span.File)
		}
	}
	p.keys = append(p.keys, (uint64(file)<<positionBits|uint64(uint32(span.Pos)))<<indexBits|uint64(len(p.pieces)))
	p.pieces = append(p.pieces, piece{span, at})
}

// Execute reads all spans into dst and frees the plan. read must fill its buffer from the start of the span, or fail.
func (p *Plan) Execute(dst []byte, read func([]byte, env.Span) error) error {
	defer p.free()
	slices.Sort(p.keys)
	for keys := p.keys; len(keys) > 0; {
		run, n := p.nextRun(keys)
		if err := p.readRun(dst, run, keys[:n], read); err != nil {
			return err
		}
		keys = keys[n:]
	}
	return nil
}

func (p *Plan) piece(key uint64) *piece { return &p.pieces[key&(1<<indexBits-1)] }

// nextRun returns the span that covers the first n pieces.
func (p *Plan) nextRun(keys []uint64) (run env.Span, n int) {
	run = p.piece(keys[0]).Span
	if run.Len >= MaxSpanBytes {
		return run, 1
	}
	for n = 1; n < len(keys); n++ {
		next := p.piece(keys[n])
		gap := next.Pos - run.Pos - int64(run.Len)
		if next.File != run.File || next.Len >= MaxSpanBytes || gap < 0 || gap > maxGap || run.Len+int(gap)+next.Len > runBytes {
			break
		}
		run.Len += int(gap) + next.Len
	}
	return run, n
}

func (p *Plan) readRun(dst []byte, run env.Span, keys []uint64, read func([]byte, env.Span) error) error {
	if len(keys) == 1 {
		return read(dst[p.piece(keys[0]).at:][:run.Len], run)
	}
	scratch := scratches.Get().(*[runBytes]byte)
	defer scratches.Put(scratch)
	if err := read(scratch[:run.Len], run); err != nil {
		return err
	}
	for _, key := range keys {
		s := p.piece(key)
		copy(dst[s.at:][:s.Len], scratch[s.Pos-run.Pos:])
	}
	return nil
}

func (p *Plan) free() {
	clear(p.pieces)
	clear(p.files)
	*p = Plan{pieces: p.pieces[:0], keys: p.keys[:0], files: p.files[:0]}
	plans.Put(p)
}
