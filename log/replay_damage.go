package log

import (
	"errors"
	"slices"
)

// What the replay does with damage: it stops at a torn tail, and skips or rejects corruption.
//
// Every decision here discards data for good, because the next seal or the next WAL file records it. So three rules hold:
//
//   - Only bytes that were read are evidence. A read error ends the start, which can be repeated.
//   - A damaged range belongs to one log only if the frame's checksum vouches for its header. One bad sector covers frames of many logs,
//     and a flipped bit in a header names the wrong one.
//   - The decision is made for each place, when the replay reaches it. The error of an earlier start without AcceptCorruption is no
//     basis: that start stopped applying frames at the first damage, and so never saw the gaps and the sorted files behind it.
//
// Options.OnlyReplicas lists the logs on whose behalf nothing may be accepted. Corruption that names one of them ends the start. So does
// a missing or truncated file of unknown content, which the operator may still put back. But a corrupt range of unknown logs is skipped:
// otherwise one unreplicated topic would keep all other partitions from being repaired. The only replicas that may have had frames in
// the range are then in doubt (doubt.go).

var errUnknownFrames = errors.New("the corrupt range may hold frames of any log")

// acceptedLoss is what the replay has accepted so far.
type acceptedLoss struct {
	e            *Engine
	onlyReplicas map[tp]bool
	corruption   []*CorruptionError // set by reportDamage
	recorded     bool               // the directory's notes have the loss
	wasInDoubt   []tp               // before this start
	lastUnknown  position           // where the last skipped range of unknown logs begins, 0 if there is none
	lastFrames   map[tp]position    // the last data frame of each log that was applied after such a range
	withHoles    map[tp]bool        // the logs that have got a hole in the current file
}

func (a *acceptedLoss) init(e *Engine) {
	*a = acceptedLoss{e: e, onlyReplicas: map[tp]bool{}, lastFrames: map[tp]position{}, withHoles: map[tp]bool{}}
	for _, id := range e.opts.OnlyReplicas {
		a.onlyReplicas[id] = true
	}
}

// skipUnknown notes that frames of any log may be missing at p.
func (a *acceptedLoss) skipUnknown(p position) { a.lastUnknown = max(a.lastUnknown, p) }

// noteFrame reports whether a data frame is the first of its log after a skipped range of unknown logs.
func (a *acceptedLoss) noteFrame(h *frameHeader) (first bool) {
	if a.lastUnknown == 0 {
		return false
	}
	first = a.lastFrames[h.log] < a.lastUnknown && a.lastUnknown < h.at
	a.lastFrames[h.log] = h.at
	return first
}

// accept must precede each change that gives up records. It returns the corruption as an error if it may affect an only replica.
func (a *acceptedLoss) accept(c *CorruptionError) error {
	if only := a.onlyReplicas; c.Known && only[c.Log] || !c.Known && len(only) > 0 {
		return c
	}
	return a.record()
}

// remember adds a place to the damage that reportDamage judges.
func (r *replay) remember(c *CorruptionError) {
	if len(r.damage) < maxDamage {
		r.damage = append(r.damage, c)
	}
}

// noteBadFrame handles the damage from off up to next, where the next intact frame begins.
func (r *replay) noteBadFrame(s *scanner, off, next int64, cause error) error {
	c := s.damage(off, cause)
	r.remember(c)
	// A verified header also gives the frame's length, and so the position of the frame after it.
	unknownFrom := off
	if bad, ok := errors.AsType[*badBatchError](cause); ok && c.Known {
		unknownFrom += bad.frameSpan
	}
	if c.Known && unknownFrom < next {
		r.remember(&CorruptionError{File: s.path, Position: unknownFrom, Detail: errUnknownFrames.Error()})
	}
	if skip, err := r.skipOrStop(at(s.id, off)); err != nil || !skip {
		return err
	}
	if unknownFrom < next {
		r.loss.skipUnknown(at(s.id, unknownFrom))
	}
	if unknownFrom > off {
		return r.loss.accept(c)
	}
	return r.loss.record()
}

// noteLostPart handles a WAL file that is missing, or whose frames from p on are.
func (r *replay) noteLostPart(p position, cause error) error {
	c := &CorruptionError{File: r.e.filePath(fileWAL, p.file()), Position: p.off(), Detail: cause.Error()}
	r.remember(c)
	if skip, err := r.skipOrStop(p); err != nil || !skip {
		return err
	}
	r.loss.skipUnknown(p)
	return r.loss.accept(c)
}

// skipOrStop reports whether the replay continues after damage at p. If not, it stops the replay.
func (r *replay) skipOrStop(p position) (skip bool, err error) {
	if !r.stopped {
		skip, err = r.skips(p)
	}
	r.stopped = !skip
	return skip, err
}

// skips reports whether damage at p is corruption that the replay is to skip. It reads ahead until a frame proves that p was durable.
func (r *replay) skips(p position) (bool, error) {
	if !r.e.opts.AcceptCorruption {
		return false, nil
	}
	for _, s := range slices.Concat(r.chain, r.torn) {
		if s.id < p.file() || r.durable > p {
			continue
		}
		from := int64(0)
		if s.id == p.file() {
			from = p.off()
		}
		if err := r.scanFrames(s, from, func() bool { return r.durable <= p }); err != nil {
			return false, err
		}
	}
	return r.durable > p, nil
}

// scanFrames reads the intact frames after from, while more returns true. It applies none, but learns from them what was durable.
func (r *replay) scanFrames(s *scanner, from int64, more func() bool) (err error) {
	if s, err = s.reopen(); err != nil {
		return err
	}
	defer s.close()
	for more() {
		if from, err = s.resync(from, s.size); err != nil || from >= s.size {
			return err
		}
		h, _, err := s.frame(from)
		if err != nil {
			return err
		}
		r.durable = max(r.durable, h.synced)
		r.maxSequence = max(r.maxSequence, h.sequence)
	}
	return nil
}

// scanTornFile reads a file that is newer than the chain, and whose beginning is damaged.
func (r *replay) scanTornFile(s *scanner) error {
	r.e.recovery.Files++
	r.stopped = true
	cause := s.firstErr
	if cause == nil {
		cause = errFileHeader
	}
	c := &CorruptionError{File: s.path, Detail: cause.Error()}
	r.remember(c)
	if err := r.scanFrames(s, 0, func() bool { return true }); err != nil {
		return err
	}
	if !r.e.opts.AcceptCorruption || r.durable <= at(s.id, 0) {
		return nil
	}
	r.loss.skipUnknown(at(s.id, 0))
	return r.loss.accept(c)
}
