package index

// What a startup reads: a few dozen bytes for each file and each log. It calls LoadEngineState first, and LoadBookkeeping last.

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// LoadEngineState returns how far the index covers the WAL. found is false for an empty index.
func (x *Index) LoadEngineState() (state stored.EngineState, found bool, err error) {
	v, err := x.get([]byte{indexkey.Engine})
	if err != nil || v == nil {
		return state, false, err
	}
	err = state.Decode(v)
	x.hasDeltas.Store(state.HasDeltas)
	return state, true, err
}

// LoadFiles calls each with the record of every file. It returns the files of which only statistics are left.
func (x *Index) LoadFiles(each func(*catalog.File)) (orphans []uint32, _ error) {
	stats := map[uint32]catalog.Stats{}
	err := x.scan([]byte{indexkey.Stats}, []byte{indexkey.Stats + 1}, func(k, v []byte) (bool, error) {
		var s catalog.Stats
		id, err := indexkey.DecodeFile(k)
		err = errors.Join(err, s.Decode(v))
		stats[id] = s
		return true, err
	})
	if err != nil {
		return nil, err
	}
	err = x.scan([]byte{indexkey.File}, []byte{indexkey.File + 1}, func(k, v []byte) (bool, error) {
		var f catalog.File
		err := f.Decode(k, v)
		if err != nil {
			return false, err
		}
		f.Stats = stats[f.ID]
		delete(stats, f.ID)
		each(&f)
		return true, nil
	})
	return slices.Collect(maps.Keys(stats)), err
}

// scanLogs calls each with the keys of a kind that has one for each log.
func (x *Index) scanLogs(kind byte, each func(id tp, v []byte) error) error {
	return x.scan([]byte{kind}, []byte{kind + 1}, func(k, v []byte) (bool, error) {
		id, err := indexkey.DecodeLog(k)
		if err != nil {
			return false, err
		}
		return true, each(id, v)
	})
}

// LoadLogs calls each for every log that exists, and notes the pending removals of the deleted ones.
func (x *Index) LoadLogs(each func(tp, *stored.Meta)) error {
	return x.scanLogs(indexkey.Meta, func(id tp, v []byte) error {
		var m stored.Meta
		err := m.Decode(v)
		switch {
		case err != nil:
		case m.IsDeleted():
			x.removals.apply(map[tp]Removal{id: RemovalLog})
		default:
			each(id, &m)
		}
		return err
	})
}

// LoadDeletedPrefixes calls each with the arguments of every SetDeletedPrefix.
func (x *Index) LoadDeletedPrefixes(each func(id tp, start offset, prefix *stored.Segment)) error {
	return x.scanLogs(indexkey.Segment, func(id tp, v []byte) error {
		if len(v) != 8+stored.SegmentLen {
			return indexkey.ErrMalformed
		}
		each(id, offset(binary.BigEndian.Uint64(v)), stored.DecodeSegment(v[8:]))
		return nil
	})
}

// LoadTiered calls each with every tiered range.
func (x *Index) LoadTiered(each func(tp, *Tiered)) error {
	return x.scanLogs(indexkey.Tiered, func(id tp, v []byte) error {
		t, err := decodeTiered(v)
		if err == nil {
			each(id, t)
		}
		return err
	})
}

// LoadRetention calls each with every stored retention, and the incarnation of the log for which it was stored.
func (x *Index) LoadRetention(each func(id tp, incarnation uint64, limits stored.Retention)) error {
	return x.scanLogs(indexkey.Retention, func(id tp, v []byte) error {
		limits, incarnation, err := stored.DecodeRetention(v)
		if err == nil {
			each(id, incarnation, limits)
		}
		return err
	})
}

// LoadBookkeeping loads what the index keeps in memory for itself: the count of deleted bytes, the pending removals and the summaries.
func (x *Index) LoadBookkeeping(files map[uint32]*catalog.File) error {
	return errors.Join(x.loadGarbage(), x.loadRemovals(), x.loadSummaries(files))
}
