package state

import "github.com/tidwall/btree"

// Image is the registry's state at an offset of its topic. Only its creator may call Replay, and only until it shares the image.
type Image struct {
	index      index
	settings   settings
	contexts   sortedMap[Context, []string] // with foreign keys
	highestIDs sortedMap[Context, ID]       // never decrease
	skipped    int
	// cleared is set once a CLEAR_SUBJECT record has dropped a version. That version has no tombstone, so it would return without the
	// DELETE_SUBJECT record that precedes it.
	cleared bool
}

// NewImage returns the state of an empty topic.
//
//go:noinline
func NewImage() *Image {
	return &Image{index: newIndex(), settings: newSettings(), contexts: new(btree.Map[Context, []string]), highestIDs: new(btree.Map[Context, ID])}
}

// Clone returns a copy-on-write copy in constant time. It may run concurrently with readers, but not with another Clone.
//
//go:noinline
func (m *Image) Clone() *Image {
	return &Image{
		index: m.index.clone(), settings: m.settings.clone(), contexts: copyMap(m.contexts), highestIDs: copyMap(m.highestIDs),
		skipped: m.skipped, cleared: m.cleared,
	}
}

// Skipped returns the number of records that Replay could not apply as written.
func (m *Image) Skipped() int { return m.skipped }

// HighestID returns the highest id that a context has ever assigned.
func (m *Image) HighestID(c Context) ID {
	id, _ := m.highestIDs.Get(c)
	return id
}

func (m *Image) reserveID(c Context, id ID) {
	if id > m.HighestID(c) {
		m.highestIDs.Set(c, id)
	}
}
