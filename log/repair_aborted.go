package log

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

// The index must list an aborted transaction exactly as long as its marker has a record. Compaction by key may keep
// only the marker's batch header, which ends no transaction for a client. If the transaction were still listed, a
// read_committed consumer would drop all later records of the producer. So the index change that commits a cleaned run
// also drops these transactions.
//
// Releases up to 0.2.0 did not always do so, and RepairOnce corrects that by reading the markers. To do this only
// once, the index records for each log the sorted files whose cleaned runs were checked (indexkey.Checked). A flag would not
// be enough, because an older release may run again and leave it set. But that release writes its compaction output to
// a new file, which is not in the list.
//
// The list only saves work. A rebuilt index starts without it.

// repairAborted drops the aborted transactions of a log that have no marker. Unless force is set, it trusts the record of earlier checks.
func (l *Log) repairAborted(force bool) error {
	e := l.e
	end, err := l.CleanedEnd(0, l.Ends().Written)
	if err != nil || end == 0 {
		return err
	}
	first := offset(-1)
	err = e.index.EachAbortMarker(l.id, 0, end, func(marker offset) (bool, error) {
		first = marker
		return false, nil
	})
	if err != nil || first < 0 {
		return err
	}
	if _, checked, err := e.index.CleanedFiles(l.id, nil); err != nil || checked && !force {
		return err
	}
	return e.seal.runJob(func() error {
		files, _, err := e.index.CleanedFiles(l.id, nil)
		if err != nil {
			return err
		}
		change := e.seal.newChange()
		if err := change.dropAbortedWithoutMarker(l.id, first, end); err != nil {
			return err
		}
		if change.HasKeys() {
			if err := change.Apply(); err != nil {
				return err
			}
		}
		if change.markers.anyCorrupt {
			return nil
		}
		// The next seal stores the list. An index change for each log would slow down the first startup after an
		// upgrade.
		if e.seal.checked == nil {
			e.seal.checked = map[tp][]uint32{}
		}
		e.seal.checked[l.id] = files
		return nil
	})
}

// extendChecked adds a file to a log's record when its cleaned runs are committed, provided that the log's earlier ones are checked.
func (b *indexChange) extendChecked(id tp, file uint32) error {
	files, checked, err := b.s.e.index.CleanedFiles(id, b.s.checked[id])
	if err == nil && checked {
		delete(b.s.checked, id)
		b.SetChecked(id, append(files, file))
	}
	return err
}

// storeChecked adds the records of the repairs since the last seal.
func (b *indexChange) storeChecked() {
	for id, files := range b.s.checked {
		if b.s.e.lookup(id) != nil {
			b.SetChecked(id, files)
		}
	}
	b.s.checked = nil
}

// dropAbortedWithoutMarker is dropAborted for the entries that the index already has.
func (b *indexChange) dropAbortedWithoutMarker(id tp, from, to offset) error {
	var entries []stored.Entry
	err := b.s.e.index.Entries(id, from, to, func(e *stored.Entry) (bool, error) {
		entries = append(entries, *e)
		return true, nil
	})
	if err != nil {
		return err
	}
	return b.dropAborted(id, from, to, entries)
}

// dropAborted drops the aborted transactions that end between from and to, if their markers are not among the entries.
func (b *indexChange) dropAborted(id tp, from, to offset, entries []stored.Entry) error {
	if from >= to {
		return nil
	}
	return b.s.e.index.EachAbortMarker(id, from, to, func(marker offset) (bool, error) {
		removed, err := b.markers.isRemoved(b.s.e, entries, marker)
		if err == nil && removed {
			b.DeleteAborted(id, marker)
		}
		return true, err
	})
}

// markerFinder looks up transaction markers. It remembers those of the last entry, so lookups in offset order read each entry once.
type markerFinder struct {
	entry      stored.Entry
	markers    []offset // those that still have their record
	corrupt    bool
	anyCorrupt bool // of all entries so far
	buf        []byte
}

// isRemoved reports whether the marker at an offset is known to have no record. A corrupt entry proves nothing, and dropping the
// transaction would expose aborted records.
func (m *markerFinder) isRemoved(e *Engine, entries []stored.Entry, at offset) (bool, error) {
	i := search(entries, at)
	if i == len(entries) || entries[i].Base > at {
		return true, nil
	}
	if m.entry != entries[i] {
		if err := m.load(e, &entries[i]); err != nil {
			return false, err
		}
	}
	_, found := slices.BinarySearch(m.markers, at)
	return !found && !m.corrupt, nil
}

func (m *markerFinder) load(e *Engine, ent *stored.Entry) error {
	f, err := e.files.acquireFor(ent)
	if err != nil {
		return err
	}
	defer e.files.release(f)
	m.entry = stored.Entry{}
	m.markers = m.markers[:0]
	m.buf = slices.Grow(m.buf[:0], int(ent.Length))[:ent.Length]
	if err := diskio.ReadFull(f.handle, m.buf, int64(ent.Pos)); err != nil {
		return failedEntry(f, ent, int64(ent.Pos), err)
	}
	whole := e.rangeOf(f, ent, nil)
	result, _ := verifyCopy(&whole, m.buf)
	if m.corrupt = result.cause != nil; m.corrupt {
		m.anyCorrupt = true
		f.readFailed(int64(ent.Pos), int64(ent.Length), result.cause)
	}
	for b := range kafkaproto.Batches(m.buf[:result.end-whole.begin]) {
		if b.IsControl() && b.NumRecords() > 0 {
			m.markers = append(m.markers, b.BaseOffset())
		}
	}
	m.entry = *ent
	return nil
}
