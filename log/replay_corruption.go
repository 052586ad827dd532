package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
)

// How the replay handles invalid data: it stops at a torn tail, and skips or rejects corruption.
//
// Every decision here discards data permanently, because the next seal or the next WAL file records it. So three rules
// apply:
//
//   - Only bytes that were read are evidence. A read error fails the startup, which can be retried (but see replay_unreadable.go).
//   - A corrupt range is attributed to one log only if the frame's checksum verifies its header. One bad sector covers
//     frames of many logs, and a flipped bit in a header names the wrong log.
//   - Each range is decided when the replay reaches it. The error of an earlier startup without AcceptCorruption is not
//     a complete list: that startup stopped applying frames at the first corruption, and so never saw the offset gaps
//     and the sorted files after it.
//
// Without Options.AcceptCorruption, all corruption fails the startup. With it, the outcome depends on
// Options.OnlyReplicas, the logs that cannot be repaired from another broker:
//
//	corruption                                    outcome
//	attributed to a log with other replicas       skipped; the log gets a hole or ends early
//	attributed to an only replica                 the startup fails
//	a missing or truncated file, logs unknown     the startup fails if there is any only replica
//	a corrupt range within a file, logs unknown   skipped; only replicas may be in doubt (doubt.go)
//
// A missing file is treated strictly because the operator may still restore it. A corrupt range is skipped because one
// unreplicated topic would otherwise prevent the repair of all other partitions.

var errUnknownFrames = errors.New("the corrupt range may hold frames of any log")

// acceptedLoss tracks the corruption that the replay has accepted so far.
type acceptedLoss struct {
	e            *Engine
	onlyReplicas map[tp]bool
	corruption   []*CorruptionError // set by reportCorruption
	recorded     bool               // the loss is stored in meta.properties
	wasInDoubt   []tp               // the logs that were in doubt before this startup
	lastUnknown  position           // start of the last skipped range of unknown logs; 0 if there is none
	lastFrames   map[tp]position    // the last data frame of each log that was applied after such a range
	withHoles    map[tp]bool        // the logs that received a hole in the current file
}

func newAcceptedLoss(e *Engine) *acceptedLoss {
	a := &acceptedLoss{e: e, onlyReplicas: map[tp]bool{}, lastFrames: map[tp]position{}, withHoles: map[tp]bool{}}
	for _, id := range e.opts.OnlyReplicas {
		a.onlyReplicas[id] = true
	}
	return a
}

// skipUnknown records that frames of any log may be missing at p.
func (a *acceptedLoss) skipUnknown(p position) { a.lastUnknown = max(a.lastUnknown, p) }

// noteFrame reports whether a data frame is the first of its log after a skipped range of unknown logs.
func (a *acceptedLoss) noteFrame(h *format.FrameHeader) (first bool) {
	if a.lastUnknown == 0 {
		return false
	}
	first = a.lastFrames[h.Log] < a.lastUnknown && a.lastUnknown < h.At
	a.lastFrames[h.Log] = h.At
	return first
}

// accept must be called before each change that discards records. It returns the corruption as an error if it may
// affect an only replica.
func (a *acceptedLoss) accept(c *CorruptionError) error {
	if only := a.onlyReplicas; c.Known && only[c.Log] || !c.Known && len(only) > 0 {
		return c
	}
	return a.record()
}

// acceptLostEnd reports that the WAL ends earlier than the index knows, and returns that as an error unless it is accepted.
func (a *acceptedLoss) acceptLostEnd(c *CorruptionError) error {
	if report := a.e.opts.Events.Corruption; report != nil {
		report(c)
	}
	if !a.e.opts.AcceptCorruption {
		return c
	}
	a.skipUnknown(positionOf(c))
	return a.accept(c)
}

// noteInvalid records invalid data, which reportCorruption later classifies as a torn tail or as corruption.
func (r *replay) noteInvalid(c *CorruptionError) {
	if len(r.invalid) < maxReportedCorruptions {
		r.invalid = append(r.invalid, c)
	}
}

// noteBadFrame handles the invalid bytes from off up to next, where the next intact frame starts.
//
// If only a batch's CRC is wrong (format.BadBatchError), the frame's own checksum has verified the header, so that frame is
// attributed to its log. All other bytes of the range may have held frames of any log.
func (r *replay) noteBadFrame(s *datafile.Scanner, off, next int64, cause error) error {
	c := s.CorruptionAt(off, cause)
	r.noteInvalid(c)
	// A verified header also gives the frame's length, and so the position of the frame after it.
	unknownFrom := off
	if bad, ok := errors.AsType[*format.BadBatchError](cause); ok && c.Known {
		unknownFrom += bad.FrameSpan
	}
	if c.Known && unknownFrom < next {
		r.noteInvalid(&CorruptionError{File: s.Path, Position: unknownFrom, Detail: errUnknownFrames.Error()})
	}
	if skip, err := r.skipOrStop(format.At(s.ID, off)); err != nil || !skip {
		return err
	}
	if unknownFrom < next {
		r.loss.skipUnknown(format.At(s.ID, unknownFrom))
	}
	if unknownFrom > off {
		return r.loss.accept(c)
	}
	return r.loss.record()
}

// noteMissingFrames handles a WAL file that is missing, or whose frames from p on are missing.
func (r *replay) noteMissingFrames(p position, cause error) error {
	c := &CorruptionError{File: r.e.filePath(format.FileWAL, p.File()), Position: p.Offset(), Detail: cause.Error()}
	r.noteInvalid(c)
	if skip, err := r.skipOrStop(p); err != nil || !skip {
		return err
	}
	r.loss.skipUnknown(p)
	return r.loss.accept(c)
}

// skipOrStop reports whether the replay continues after invalid data at p. If not, it stops the replay.
func (r *replay) skipOrStop(p position) (skip bool, err error) {
	if !r.stopped {
		skip, err = r.shouldSkip(p)
	}
	r.stopped = !skip
	return skip, err
}

// shouldSkip reports whether invalid data at p is accepted corruption, as opposed to a torn tail, which is never
// skipped. D is not final yet, so it reads ahead until a frame proves that p was durable or the WAL ends.
func (r *replay) shouldSkip(p position) (bool, error) {
	if !r.e.opts.AcceptCorruption {
		return false, nil
	}
	for _, s := range slices.Concat(r.chain, r.torn) {
		if s.ID < p.File() || r.durable > p {
			continue
		}
		from := int64(0)
		if s.ID == p.File() {
			from = p.Offset()
		}
		if err := r.scanFrames(s, from, func() bool { return r.durable <= p }); err != nil {
			return false, err
		}
	}
	return r.durable > p, nil
}

// shouldSkipIn is shouldSkip for the first frame of a file that is not in the chain yet.
func (r *replay) shouldSkipIn(s *datafile.Scanner) (bool, error) {
	if !r.e.opts.AcceptCorruption {
		return false, nil
	}
	start := format.At(s.ID, 0)
	err := r.scanFrames(s, 0, func() bool { return r.durable <= start })
	return r.durable > start, err
}

// scanFrames reads the intact frames after from while more returns true. It applies none of them, but updates D and
// maxSequence.
func (r *replay) scanFrames(s *datafile.Scanner, from int64, more func() bool) (err error) {
	if s, err = s.Reopen(); err != nil {
		return err
	}
	defer s.Close()
	defer r.countUnreadableAsDurable()
	for more() {
		if from, err = s.Resync(from, s.Size); err != nil || from >= s.Size {
			return err
		}
		h, _, err := s.Frame(from)
		if err != nil {
			return err
		}
		r.durable = max(r.durable, h.Synced)
		r.maxSequence = max(r.maxSequence, h.Sequence)
	}
	return nil
}

// scanTornFile reads a file that is newer than the chain and has no intact first frame. Usually the crash interrupted
// its creation. None of its frames is applied, but they may prove that this file, or invalid data in an earlier one,
// was durable.
func (r *replay) scanTornFile(s *datafile.Scanner) error {
	r.e.recovery.Files++
	r.stopped = true
	c := &CorruptionError{File: s.Path, Detail: s.StartErr().Error()}
	r.noteInvalid(c)
	if err := r.scanFrames(s, 0, func() bool { return true }); err != nil {
		return err
	}
	if !r.e.opts.AcceptCorruption || r.durable <= format.At(s.ID, 0) {
		return nil
	}
	r.loss.skipUnknown(format.At(s.ID, 0))
	return r.loss.accept(c)
}
