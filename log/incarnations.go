package log

import "slices"

// A log that was deleted and created again under the same name has a new incarnation: the sequence number of the frame that created it.
// Frames of an earlier incarnation must not be applied.
//
// Normally the records of deletion and creation take care of this when the replay reaches them. When the index is rebuilt, the file
// with these records may have been unlinked, because nothing in it was live, while an older file still has frames of the earlier
// incarnation. The log's next checkpoint also says which incarnation is current, but it may stand behind frames of the new one. So the
// replay first reads all creation records and checkpoints, and then skips the frames that are older than the last incarnation of their
// log.

// findIncarnations finds the last incarnation of each log, if files are missing.
func (r *replay) findIncarnations() error {
	if !r.rebuild {
		return nil
	}
	r.incarnations = map[tp]uint64{}
	return r.readAhead(r.noteIncarnation)
}

// readAhead calls each with the control records that the replay is going to apply, and no others. So it ends where the replay will end:
// at the valid end of each file, or at the first damage or missing file that is not accepted. Behind that are records that an
// earlier recovery cut off.
func (r *replay) readAhead(each func(*frameHeader, *control) error) error {
	damage, stopped, passed := slices.Clone(r.damage), r.stopped, r.missingChecked
	defer func() { r.damage, r.stopped, r.missingChecked = damage, stopped, passed }()
	for _, s := range r.chain {
		if err := r.checkMissingBefore(s.id); err != nil || r.stopped {
			return err
		}
		if more, err := r.controls(s, each); err != nil || !more {
			return err
		}
	}
	return nil
}

func (r *replay) noteIncarnation(h *frameHeader, c *control) error {
	switch c.kind {
	case ctlCreate:
		r.incarnations[c.log] = max(r.incarnations[c.log], h.sequence)
	case ctlCheckpoint:
		var cp checkpoint
		if err := cp.decode(c.body); err != nil {
			return err
		}
		r.incarnations[c.log] = max(r.incarnations[c.log], cp.meta.incarnation)
	}
	return nil
}

// ofEarlierIncarnation tells whether a frame was written for an earlier incarnation of the log.
func (r *replay) ofEarlierIncarnation(h *frameHeader, id tp) bool {
	return h.sequence < r.incarnations[id]
}

// controls calls each with the control records in the valid part of a file, and skips accepted corruption as replayFrames does. A record
// is valid during the call. more is false if the replay will stop in this file.
func (r *replay) controls(s *scanner, each func(*frameHeader, *control) error) (more bool, err error) {
	s, err = s.reopen()
	if err != nil {
		return false, err
	}
	defer s.close()
	limit := min(r.validEnd(s), s.size)
	for off := int64(fileHeaderLen); off < limit; {
		h, payload, err := s.frame(off)
		if err != nil {
			if isIO(err) {
				return false, err
			}
			if skip, err := r.skips(at(s.id, off)); err != nil || !skip {
				return false, err
			}
			if off, err = s.resync(off, limit); err != nil {
				return false, err
			}
			continue
		}
		for h.kind == frameControl && len(payload) > 0 {
			c, rest, err := nextControl(payload)
			if err != nil {
				return false, err
			}
			if err := each(&h, &c); err != nil {
				return false, err
			}
			payload = rest
		}
		off += h.span()
	}
	if s.size >= r.validEnd(s) {
		return true, nil
	}
	return r.skips(at(s.id, s.size))
}
