package log

// Parallel reads of a replay
//
// Frames must be applied in order, but reading and verifying them takes nine tenths of a replay's time. So other goroutines do that for the
// next few files, and change no state of the replay:
//
//   - survey finds the control frames that a rebuild reads ahead (incarnations.go), so that the files are not read again for each question.
//   - verifyFrames returns the frames of a WAL file without their records, which the replay does not need.
//   - readSorted returns the entries of a sorted file.
//
// The first two report nothing. They stop at the first error of any kind, and the replay then reads the rest of that file itself. So only
// replay.go decides what invalid data means.

import (
	"encoding/binary"
	"time"
	"unsafe"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
)

// maxVerifiedBytes limits the memory for the verified frames of one file. That is 40,000 frames of one batch. If a file has more, applying
// them takes longer than reading them.
const maxVerifiedBytes = 8 << 20

// progressInterval is how often a replay calls Events.Recovering.
const progressInterval = 10 * time.Second

// prefetcher calls read for its items on several goroutines, and returns the results in order.
type prefetcher[T, R any] struct {
	items   []T // not started yet
	read    func(T) R
	running []chan R
}

func prefetch[T, R any](e *Engine, items []T, read func(T) R) *prefetcher[T, R] {
	p := &prefetcher[T, R]{items: items, read: read}
	for range e.opts.CopyJobs + 1 {
		p.startNext()
	}
	return p
}

func (p *prefetcher[T, R]) startNext() {
	if len(p.items) == 0 {
		return
	}
	item, result := p.items[0], make(chan R, 1)
	p.items, p.running = p.items[1:], append(p.running, result)
	go func() { result <- p.read(item) }()
}

func (p *prefetcher[T, R]) next() R {
	result := <-p.running[0]
	p.running = p.running[1:]
	p.startNext()
	return result
}

// close waits for the reads in progress.
func (p *prefetcher[T, R]) close() {
	for _, result := range p.running {
		<-result
	}
}

// visitIntact calls each for the frames of a file of the chain, until it returns false. It reports whether it has visited all of them.
func (r *replay) visitIntact(s *datafile.Scanner, each func(h *format.FrameHeader, payload []byte) bool) bool {
	s, err := s.Reopen()
	if err != nil {
		return false
	}
	defer s.Close()
	for off := int64(format.FileHeaderLen); off < r.validEnd(s); {
		h, payload, err := s.Frame(off)
		if err != nil || !each(&h, payload) {
			return false
		}
		off += h.Span()
	}
	return true
}

// survey sets replay.surveyed for the intact files of the chain, and stores it for a resumed rebuild. It does not store that of the
// newest file, where later corruption would pass for a torn tail.
func (r *replay) survey() error {
	rest, err := r.loadSurveys()
	if err != nil {
		return err
	}
	files := prefetch(r.e, rest, func(s *datafile.Scanner) (offsets []uint32) {
		intact := r.visitIntact(s, func(h *format.FrameHeader, payload []byte) bool {
			if needsReadAhead(h, payload) {
				offsets = append(offsets, uint32(h.At.Offset()))
			}
			return true
		})
		if !intact || s.Size < r.validEnd(s) {
			return nil
		}
		return offsets
	})
	defer files.close()
	r.progress.total += len(r.chain)
	r.progress.done += len(r.chain) - len(rest)
	b, surveys := r.e.seal.newChange(), 0
	for _, s := range rest {
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		offsets := files.next()
		r.surveyed[s.ID] = offsets
		r.countFile()
		if offsets != nil && s != r.chain[len(r.chain)-1] {
			b.SetSurvey(s.ID, r.validEnd(s), offsets)
			surveys++
		}
		if surveys < surveysPerChange {
			continue
		}
		r.hasRebuildKeys = true
		err := b.Apply()
		if err != nil {
			return err
		}
		b = r.e.seal.newChange()
		surveys = 0
	}
	return nil
}

// needsReadAhead reports whether a frame has a control record that the callers of replay.controls use, or an invalid one.
func needsReadAhead(h *format.FrameHeader, payload []byte) (needed bool) {
	err := visitControls(h, payload, func(_ *format.FrameHeader, c *format.Control) error {
		needed = needed || c.Kind == format.CtlEnd || c.Kind == format.CtlSorted || c.Kind == format.CtlUnlink ||
			c.Kind == format.CtlCreate || c.Kind == format.CtlCheckpoint
		return nil
	})
	return needed || err != nil
}

// verifiedFrame is an intact frame. The batches in the payload of a data frame have only their headers, except for control batches.
type verifiedFrame struct {
	header  format.FrameHeader
	payload []byte
}

// verifyFrames returns the first frames of a file of the chain.
func (r *replay) verifyFrames(s *datafile.Scanner) (frames []verifiedFrame) {
	size := 0
	r.visitIntact(s, func(h *format.FrameHeader, payload []byte) bool {
		f := verifiedFrame{header: *h}
		if h.Kind == format.FrameControl {
			f.payload = append(f.payload, payload...)
		} else {
			f.payload = withoutRecords(payload)
		}
		frames = append(frames, f)
		size += int(unsafe.Sizeof(f)) + cap(f.payload)
		return size < maxVerifiedBytes
	})
	return frames
}

// withoutRecords copies the headers of verified batches, and control batches whole.
func withoutRecords(batches []byte) (out []byte) {
	const lengthField, lengthEnd = 8, 12
	for len(batches) > 0 {
		b, rest, _ := kafkaproto.NextBatch(batches)
		if !b.IsControl() {
			b = b[:kafkaproto.BatchHeaderLen]
		}
		out = append(out, b...)
		binary.BigEndian.PutUint32(out[len(out)-len(b)+lengthField:], uint32(len(b)-lengthEnd))
		batches = rest
	}
	return out
}

// replayProgress counts the reads of whole files.
type replayProgress struct {
	done, total int
	reported    time.Time
	interrupted func() error // checked before each of them; see OpenContext
}

func (r *replay) countFile() {
	p, now := &r.progress, r.e.env.Clock.Now()
	p.done++
	if report := r.e.opts.Events.Recovering; report != nil && now.Sub(p.reported) >= progressInterval {
		p.reported = now
		report(r.e.dir, p.done, p.total)
	}
}
