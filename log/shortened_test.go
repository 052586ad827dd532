package log

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/stored"
)

// TestShortenedEntryIsDroppedWhenTruncationIsSealed: the part of an entry that a truncation leaves may be in a sorted file with a
// higher number than the WAL files of later entries. It must still go when the file with the truncation is sealed, and not earlier.
func TestShortenedEntryIsDroppedWhenTruncationIsSealed(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		l.mu.Lock()
		defer l.mu.Unlock()
		left := stored.Entry{Base: 0, Last: 3, File: 21}
		next := stored.Entry{Base: 4, Last: 5, File: 20}
		later := stored.Entry{Base: 6, Last: 7, File: 22}
		for _, c := range []struct {
			entries, captured, kept []stored.Entry
			sealed                  offset
		}{
			{[]stored.Entry{left}, []stored.Entry{left}, nil, 4},
			{[]stored.Entry{left, next}, []stored.Entry{left, next}, nil, 6},
			{[]stored.Entry{left, next, later}, []stored.Entry{left, next}, []stored.Entry{later}, 6},
			{[]stored.Entry{left, later}, []stored.Entry{left}, []stored.Entry{later}, 4},
		} {
			l.unsealed, l.sealed, l.truncatedIn = unsealed{entries: c.entries, shortened: true}, 0, 20
			if got := l.unsealed.upTo(20); !slices.Equal(got, c.captured) {
				t.Errorf("of %v: %v", c.entries, got)
			}
			l.mu.Unlock()
			l.dropIndexedEntries(19)
			if !slices.Equal(l.unsealed.entries, c.entries) || l.sealed != 0 {
				t.Errorf("%v forgotten before the truncation is sealed: %v from %d on", c.entries, l.unsealed.entries, l.sealed)
			}
			l.dropIndexedEntries(20)
			l.mu.Lock()
			if !slices.Equal(l.unsealed.entries, c.kept) || l.sealed != c.sealed || l.unsealed.shortened {
				t.Errorf("%v when the truncation is sealed: %v from %d on", c.entries, l.unsealed.entries, l.sealed)
			}
		}
		l.unsealed = unsealed{}
	})
}

// A shortened entry stays marked as shortened when it is truncated again, and is removed by a truncation below it.
func TestUnsealedTruncateKeepsShortenedEntry(t *testing.T) {
	part := func(last offset) *stored.Entry { return &stored.Entry{Base: 10, Last: last, File: 21} }
	var u unsealed
	u.add(stored.Entry{Base: 30, Last: 39, File: 20})
	for _, step := range []struct {
		to        offset
		left      *stored.Entry
		sealed    offset
		entries   []stored.Entry
		shortened bool
	}{
		{to: 20, left: part(19), sealed: 30, entries: []stored.Entry{*part(19)}, shortened: true},
		{to: 15, left: part(14), sealed: 10, entries: []stored.Entry{*part(14)}, shortened: true},
		{to: 15, sealed: 10, entries: []stored.Entry{*part(14)}, shortened: true},
		{to: 10, sealed: 10},
		{to: 5, left: &stored.Entry{Base: 0, Last: 4, File: 20}, sealed: 0, entries: []stored.Entry{{Base: 0, Last: 4, File: 20}}},
	} {
		u.truncate(step.to, step.left, step.sealed)
		if !slices.Equal(u.entries, step.entries) || u.shortened != step.shortened {
			t.Errorf("truncated at %d: %v, shortened %v", step.to, u.entries, u.shortened)
		}
	}
}
