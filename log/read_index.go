package log

import "github.com/streambus/streambus/log/internal/stored"

// Index lookups for reads. A seek costs as much as iterating over dozens of entries, so a sequential reader prefetches the entries for
// its next reads.

// maxLookAhead is how many entries a cursor remembers: 2.5 KB.
const maxLookAhead = 64

// lookAhead has entries that follow one another in the index. The first is the one in which a read ended.
type lookAhead struct {
	entries []stored.Entry // a slice of buf
	buf     [maxLookAhead]stored.Entry
}

// addIndexed adds the entries of the index from an offset on.
func (c *collector) addIndexed(from offset) error {
	upTo := min(c.upTo, c.bound)
	for a := c.ahead; a != nil && len(a.entries) > 0; a.entries = a.entries[1:] {
		e := &a.entries[0]
		if e.Last < from {
			continue
		}
		if e.Base >= upTo {
			return nil
		}
		if err := c.addWhole(e); err != nil || c.full {
			return err
		}
		from = e.Last + 1
	}
	sequential := c.follows(c.r.Cursor)
	return c.l.e.index.Entries(c.l.id, from, upTo, func(e *stored.Entry) (bool, error) {
		if !c.full {
			valid, err := c.l.e.validPart(e, c.bound)
			if err != nil || valid == nil {
				return false, err
			}
			if err := c.addWhole(valid); err != nil || !c.full {
				return err == nil, err
			}
		}
		return sequential && e.Last < c.bound && c.noteAhead(e), nil
	})
}

// noteAhead caches an entry for the next read. It returns false when the cache is full.
func (c *collector) noteAhead(e *stored.Entry) bool {
	if c.ahead == nil {
		c.ahead = new(lookAhead)
	}
	a := c.ahead
	if len(a.entries) == 0 {
		a.entries = a.buf[:0]
	}
	a.entries = append(a.entries, *e)
	return len(a.entries) < maxLookAhead
}
