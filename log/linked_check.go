package log

import (
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"math/bits"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// linkCheck checks linked files. pace is called with the bytes that were read, and its error ends the check.
type linkCheck struct {
	e    *Engine
	pace func(int64) error
}

// first does the first check of a file. It returns the damage to records that the log still has, which it has reported and made holes.
func (c linkCheck) first(id uint32) ([]*CorruptionError, error) {
	_, damage, err := c.firstPieces(id)
	if errors.Is(err, errUnlinked) {
		return nil, nil
	}
	return damage, err
}

func (c linkCheck) firstPieces(id uint32) ([]linkPiece, []*CorruptionError, error) {
	k := &c.e.linked
	f := k.file(id)
	pieces, err := k.scan(f, c.pace)
	if err != nil {
		return nil, nil, err
	}
	// On a full disk the file passes all the same, or nobody could finish the import to get room. A later pass stores the pieces.
	if err := k.storePieces(f, pieces); err != nil && !isNoSpace(err) {
		return nil, nil, err
	}
	damage, err := c.makeHoles(pieces)
	if err != nil {
		return nil, nil, err
	}
	c.report(damage)
	state := linkChecked
	if len(damage) > 0 {
		state = linkDamaged
	}
	defer k.lockDivision(id)()
	if k.cached(id) != nil || state == linkDamaged {
		k.remember(id, pieces)
	}
	return pieces, damage, k.setState(state, id)
}

// checkedPieces returns the pieces of a file after its first check, which it does if necessary.
func (c linkCheck) checkedPieces(id uint32) ([]linkPiece, error) {
	k := &c.e.linked
	if k.state(id) != linkUnchecked {
		if pieces, err := k.storedPieces(k.file(id)); pieces != nil || err != nil {
			return pieces, err
		}
	}
	pieces, _, err := c.firstPieces(id)
	return pieces, err
}

// again compares about so many bytes of a file, from an offset on, with what its first check found. It returns damage like first.
func (c linkCheck) again(id uint32, from offset, bytes int) ([]*CorruptionError, error) {
	pieces, err := c.checkedPieces(id)
	if err != nil {
		return nil, err
	}
	pieces = overlapping(pieces, from, c.e.linked.file(id).last)
	n := 0
	for ; n < len(pieces) && bytes > 0; n++ {
		bytes -= int(pieces[n].length)
	}
	var corrupted []linkPiece
	err = c.e.linked.readPieces(pieces[:n], func(p *linkPiece, _ []byte) error {
		if p.corruption != corruptionNone {
			corrupted = append(corrupted, *p)
		}
		return c.pace(int64(p.length))
	})
	if err != nil {
		return nil, err
	}
	damage, err := c.makeHoles(corrupted)
	c.report(damage)
	return damage, err
}

// readPieces reads checked pieces of one file from the disk. each gets a piece with its batches, which are valid during the call, or
// with a corruption.
func (k *linkedFiles) readPieces(pieces []linkPiece, each func(p *linkPiece, batches []byte) error) (err error) {
	if len(pieces) == 0 {
		return nil
	}
	h, err := k.fs.OpenDisk(k.path(pieces[0].file))
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err == nil:
		defer closeInto(h, &err)
	case !missing:
		return storage(err)
	case k.state(pieces[0].file) == linkDead:
		return errUnlinked
	}
	var buf []byte
	for _, p := range pieces {
		if missing {
			p.corruption = corruptionMissing
		}
		if p.corruption == corruptionNone {
			buf = slices.Grow(buf[:0], int(p.length))[:p.length]
			switch err := readFull(h, buf, int64(p.pos)); {
			case errors.Is(err, io.ErrUnexpectedEOF):
				p.corruption = corruptionMissing
			case err != nil:
				return storage(err)
			case !p.matches(buf):
				p.corruption = corruptionChanged
			}
		}
		if err := each(&p, buf); err != nil {
			return err
		}
	}
	return nil
}

func (p *linkPiece) matches(batches []byte) bool {
	sum := uint32(0)
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil || b.CheckCRC() != nil {
			return false
		}
		sum, batches = crc32.Update(sum, crcTable, b[:kafkaproto.PrefixLen]), rest
	}
	return sum == p.sum
}

// damage describes a piece with a corruption.
func (k *linkedFiles) damage(p *linkPiece) *CorruptionError {
	return &CorruptionError{
		File: k.path(p.file), Position: int64(p.pos), Known: true, Log: k.file(p.file).log, First: p.base, Last: p.last, Detail: p.corruption.String(),
	}
}

// makeHoles gives the log a hole for each piece with a corruption whose records it still has, and returns these.
func (c linkCheck) makeHoles(pieces []linkPiece) (damage []*CorruptionError, err error) {
	for _, p := range pieces {
		if p.corruption == corruptionNone {
			continue
		}
		live, err := c.makeHole(&p)
		if err != nil {
			return nil, err
		}
		if live {
			damage = append(damage, c.e.linked.damage(&p))
		}
	}
	return damage, nil
}

// makeHole narrows a piece to the offsets that the log has in it, and returns false if there are none.
func (c linkCheck) makeHole(p *linkPiece) (bool, error) {
	l := c.e.lookup(c.e.linked.file(p.file).log)
	if l == nil {
		return false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead != nil {
		return false, c.e.usable()
	}
	p.base = max(p.base, l.start)
	e, ok, err := l.find(p.base)
	if p.last = min(p.last, e.last); !ok || e.file != p.file || p.base > p.last {
		return false, err
	}
	if !slices.ContainsFunc(l.rare().holes, func(h hole) bool { return h.first <= p.base && h.last >= p.last }) {
		l.addHole(hole{first: p.base, last: p.last, file: p.file, pos: int64(p.pos), kind: fileLinked})
	}
	return true, nil
}

func (c linkCheck) report(damage []*CorruptionError) {
	if f := c.e.opts.Events.Corruption; f != nil {
		for _, d := range damage[:min(len(damage), maxDamage)] {
			f(d)
		}
	}
}

// passIfHealed lets a damaged file pass if its damaged records were fetched from a replica since, or deleted. Else it returns them.
func (c linkCheck) passIfHealed(id uint32) ([]*CorruptionError, error) {
	pieces, err := c.e.linked.pieces(id)
	if err != nil {
		return nil, err
	}
	damage, err := c.makeHoles(pieces)
	if err != nil || len(damage) > 0 {
		return damage, err
	}
	return nil, c.e.linked.setState(linkChecked, id)
}

// watchDamagedLinks tells of damaged files again, at intervals that double, until they are healed. A first check may find damage before the
// cluster has a leader for the partition, or another replica in sync, and the next pass is days away.
func (s *scrubber) watchDamagedLinks() {
	seconds := map[uint32]uint{} // for which each was damaged
	for s.wait(time.Second) {
		for _, id := range s.e.linked.inState(linkDamaged) {
			damage, err := linkCheck{s.e, unpaced}.passIfHealed(id)
			if seconds[id]++; bits.OnesCount(seconds[id]) > 1 {
				continue
			}
			if err != nil {
				s.e.reportRetriable("check "+fileLinked.name(id), err)
			} else if len(damage) > 0 {
				s.o.Damaged(damage[0].Log, damage[0].First)
			}
		}
	}
}

// firstChecks does the first check of all linked files that have not passed it. It returns these, and false if the engine is closed or
// fails meanwhile.
func (s *scrubber) firstChecks() (read map[uint32]bool, more bool) {
	read = map[uint32]bool{}
	for _, id := range s.e.linked.inState(linkDamaged, linkUnchecked) {
		read[id] = true
		more, err := s.linkedFile(id)
		if !more {
			return nil, false
		}
		if err != nil {
			s.e.reportRetriable("check "+fileLinked.name(id), err)
		}
	}
	if err := s.e.linked.syncChecks(); err != nil {
		s.e.reportRetriable("record the verification of linked files", err)
	}
	return read, true
}

// linkedFile is scrubber.file for a linked one.
func (s *scrubber) linkedFile(id uint32) (more bool, err error) {
	c := linkCheck{s.e, func(n int64) error {
		if !s.keepPace(n) {
			return errStop
		}
		return nil
	}}
	var damage []*CorruptionError
	switch s.e.linked.state(id) {
	case linkDead:
		return true, nil
	case linkChecked:
		damage, err = c.again(id, 0, int(s.e.linked.file(id).length))
	default:
		damage, err = c.first(id)
	}
	s.files++
	if len(damage) > 0 {
		s.o.Damaged(damage[0].Log, damage[0].First)
	}
	if stopped := errors.Is(err, errStop); stopped || errors.Is(err, errUnlinked) {
		return !stopped, nil
	}
	return true, s.reportUnreadable(id, 0, int64(s.e.linked.file(id).length), err)
}

// checkLinkedAt is Log.CheckAt within one linked file. It also returns how many bytes count as checked.
func (e *Engine) checkLinkedAt(id uint32, from offset, bytes int) (int, error) {
	damage, err := linkCheck{e, func(int64) error { return e.usable() }}.again(id, from, bytes)
	if err != nil {
		return 0, err
	}
	if len(damage) > 0 {
		return 0, damage[0]
	}
	pieces, err := e.linked.pieces(id)
	f := e.linked.file(id)
	if pieces = overlapping(pieces, from, f.last); len(pieces) == 0 {
		return 0, err
	}
	return int(f.length - pieces[0].pos), nil
}
