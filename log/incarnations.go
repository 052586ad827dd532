package log

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// A log that is deleted and created again with the same ID gets a new incarnation: the sequence number of the frame
// that created it. Frames of an earlier incarnation must not be applied.
//
// Normally the deletion and creation records ensure this when the replay reaches them. But when the index is rebuilt,
// the file with these records may have been unlinked because it had no live data, while an older file still has frames
// of the earlier incarnation. The log's next checkpoint also names the current incarnation, but it may follow frames of
// the new one. So the replay first reads all creation records and checkpoints, and then skips the frames that are older
// than the latest incarnation of their log.

// findIncarnations finds the latest incarnation of each log, if files have been unlinked.
func (r *replay) findIncarnations() error {
	if !r.rebuild {
		return nil
	}
	r.incarnations = map[tp]uint64{}
	return r.readAhead(r.noteIncarnation)
}

// readAhead calls each with exactly the control records that the replay is going to apply. So it stops where the replay
// will stop: at the valid end of each file, and at the first invalid data or missing file that is not accepted. Records
// beyond those points have been or will be discarded.
func (r *replay) readAhead(each func(*format.FrameHeader, *format.Control) error) error {
	invalid, stopped, passed := slices.Clone(r.invalid), r.stopped, r.missingChecked
	defer func() { r.invalid, r.stopped, r.missingChecked = invalid, stopped, passed }()
	for _, s := range r.chain {
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		if err := r.checkMissingBefore(s.ID); err != nil || r.stopped {
			return err
		}
		if more, err := r.controls(s, each); err != nil || !more {
			return err
		}
	}
	return nil
}

func (r *replay) noteIncarnation(h *format.FrameHeader, c *format.Control) error {
	switch c.Kind {
	case format.CtlCreate:
		r.incarnations[c.Log] = max(r.incarnations[c.Log], h.Sequence)
	case format.CtlCheckpoint:
		var cp checkpoint
		if err := cp.decode(c.Body); err != nil {
			return err
		}
		r.incarnations[c.Log] = max(r.incarnations[c.Log], cp.meta.Incarnation)
	}
	return nil
}

// ofEarlierIncarnation reports whether a frame was written for an earlier incarnation of the log.
func (r *replay) ofEarlierIncarnation(h *format.FrameHeader, id tp) bool {
	return h.Sequence < r.incarnations[id]
}

// controls calls each with the control records in the valid part of a file, at least those that needsReadAhead names,
// and skips accepted corruption as replayFrames does. A record is valid only during the call. more is false if the
// replay will stop in this file.
func (r *replay) controls(s *datafile.Scanner, each func(*format.FrameHeader, *format.Control) error) (more bool, err error) {
	s, err = s.Reopen()
	if err != nil {
		return false, err
	}
	defer s.Close()
	if len(r.surveyed[s.ID]) > 0 {
		s.Sparse = true
		for _, off := range r.surveyed[s.ID] {
			h, payload, err := s.Frame(int64(off))
			if diskio.IsIO(err) {
				return false, fmt.Errorf("read %s at %d again: %w", s.Path, off, err)
			}
			if err != nil {
				return false, &CorruptionError{File: s.Path, Position: int64(off), Detail: err.Error()}
			}
			if err := visitControls(&h, payload, each); err != nil {
				return false, err
			}
		}
		return true, nil
	}
	limit := min(r.validEnd(s), s.Size)
	for off := int64(format.FileHeaderLen); off < limit; {
		h, payload, err := s.Frame(off)
		if err != nil {
			if diskio.IsIO(err) {
				return false, err
			}
			if skip, err := r.shouldSkip(format.At(s.ID, off)); err != nil || !skip {
				return false, err
			}
			if off, err = s.Resync(off, limit); err != nil {
				return false, err
			}
			continue
		}
		if err := visitControls(&h, payload, each); err != nil {
			return false, err
		}
		off += h.Span()
	}
	if s.Size >= r.validEnd(s) {
		return true, nil
	}
	return r.shouldSkip(format.At(s.ID, s.Size))
}

func visitControls(h *format.FrameHeader, payload []byte, each func(*format.FrameHeader, *format.Control) error) error {
	for h.Kind == format.FrameControl && len(payload) > 0 {
		c, rest, err := format.NextControl(payload)
		if err != nil {
			return err
		}
		if err := each(h, &c); err != nil {
			return err
		}
		payload = rest
	}
	return nil
}
