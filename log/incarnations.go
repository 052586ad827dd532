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
// at the valid end of each file, at the first damage, or at the first missing file. Behind that are records that an earlier recovery
// cut off.
func (r *replay) readAhead(each func(*frameHeader, *control) error) error {
	damage, stopped, passed := slices.Clone(r.damage), r.stopped, r.missingChecked
	defer func() { r.damage, r.stopped, r.missingChecked = damage, stopped, passed }()
	for _, s := range r.chain {
		if err := r.checkMissingBefore(s.id); err != nil || r.stopped {
			return err
		}
		limit := r.validEnd(s)
		whole, err := s.controls(min(limit, s.size), each)
		if err != nil || !whole || s.size < limit {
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

// controls calls each with the control records of a file up to limit. A record is valid during the call. whole tells whether all frames
// up to limit were intact.
func (s *scanner) controls(limit int64, each func(*frameHeader, *control) error) (whole bool, err error) {
	s, err = s.reopen()
	if err != nil {
		return false, err
	}
	defer s.close()
	for off := int64(fileHeaderLen); off < limit; {
		h, payload, err := s.frame(off)
		if err != nil {
			if isIO(err) {
				return false, err
			}
			return false, nil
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
	return true, nil
}
