// Package gather reads many small file spans into a buffer with few system calls. Package broker uses it for fetch
// responses.
//
// The WAL interleaves the batches of all partitions, while a fetch response lists them partition by partition. Spans
// that are far apart in the response are therefore often adjacent in the file. A Plan sorts the spans by file position,
// reads each run of adjacent spans with one call, and copies them to their offsets in the buffer.
package gather

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// MaxSpanBytes is the length from which a span is read directly, because a second copy would cost more than the system call.
	MaxSpanBytes = 8 << 10
	// maxGap is the longest gap within a run. It is less than a page, so a run touches no page that its spans do not.
	maxGap = 4095
	// runBytes is the maximum length of a run. The scratch buffer fits into a processor's L2 cache.
	runBytes = 128 << 10
)

// A sort key packs a file's ordinal, a position and an index into Plan.reads, because integers sort several times
// faster than structs. The ordinal and position may be truncated, because the order affects only the number of calls.
const (
	indexBits    = 24
	positionBits = 32
	maxFiles     = 1 << (64 - positionBits - indexBits)
)

// Plan is a list of deferred reads, at most 1<<24.
type Plan struct {
	reads []plannedRead
	keys  []uint64
	files []env.File
}

type plannedRead struct {
	env.Span
	at int // offset in the destination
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
	p.keys = append(p.keys, (uint64(file)<<positionBits|uint64(uint32(span.Pos)))<<indexBits|uint64(len(p.reads)))
	p.reads = append(p.reads, plannedRead{span, at})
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

func (p *Plan) readFor(key uint64) *plannedRead { return &p.reads[key&(1<<indexBits-1)] }

// nextRun returns the next span to read with one call, which covers the reads of the first n keys.
func (p *Plan) nextRun(keys []uint64) (run env.Span, n int) {
	run = p.readFor(keys[0]).Span
	if run.Len >= MaxSpanBytes {
		return run, 1
	}
	for n = 1; n < len(keys); n++ {
		next := p.readFor(keys[n])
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
		return read(dst[p.readFor(keys[0]).at:][:run.Len], run)
	}
	scratch := scratches.Get().(*[runBytes]byte)
	defer scratches.Put(scratch)
	if err := read(scratch[:run.Len], run); err != nil {
		return err
	}
	for _, key := range keys {
		s := p.readFor(key)
		copy(dst[s.at:][:s.Len], scratch[s.Pos-run.Pos:])
	}
	return nil
}

func (p *Plan) free() {
	clear(p.reads)
	clear(p.files)
	*p = Plan{reads: p.reads[:0], keys: p.keys[:0], files: p.files[:0]}
	plans.Put(p)
}
