package index

// The reads of an offline verification.

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// AllFiles returns the records of all files. After an error, it returns those that it has read.
func (x *Index) AllFiles() (map[uint32]*catalog.File, error) {
	files := map[uint32]*catalog.File{}
	err := x.scan([]byte{indexkey.File}, []byte{indexkey.File + 1}, func(k, val []byte) (bool, error) {
		var f catalog.File
		err := f.Decode(k, val)
		stats, getErr := x.get(indexkey.OfFile(indexkey.Stats, f.ID))
		if stats != nil || getErr != nil {
			err = errors.Join(err, getErr, f.Stats.Decode(stats))
		}
		files[f.ID] = &f
		return true, err
	})
	return files, err
}

// CheckLevels runs Pebble's own check of all tables.
func (x *Index) CheckLevels() error {
	return pebbledb.Use(x.db, func(db *pebble.DB) error { return db.CheckLevels(&pebble.CheckLevelsStats{}) })
}

// CheckKeys decodes the entries, runs, aborted transactions and states of all logs. It passes on every entry, and then every meta.
func (x *Index) CheckKeys(entry func(tp, *stored.Entry) error, meta func(tp, *stored.Meta) error) error {
	return x.scan([]byte{0}, []byte{0xff}, func(k, val []byte) (bool, error) {
		switch k[0] {
		case indexkey.Entry:
			var e stored.Entry
			id, last, err := indexkey.DecodeOffset(k)
			if err == nil {
				err = e.Decode(last, val)
			}
			if err != nil {
				return false, err
			}
			return true, entry(id, &e)
		case indexkey.Meta:
			var m stored.Meta
			id, err := indexkey.DecodeLog(k)
			if err == nil {
				err = m.Decode(val)
			}
			if err != nil {
				return false, err
			}
			return true, meta(id, &m)
		case indexkey.Run:
			_, last, err := indexkey.DecodeOffset(k)
			if err == nil {
				err = new(stored.Run).Decode(last, val)
			}
			return true, err
		case indexkey.Aborted:
			_, last, err := indexkey.DecodeOffset(k)
			if err == nil {
				_, err = stored.DecodeAborted(last, val)
			}
			return true, err
		case indexkey.State, indexkey.Delta:
			return true, new(stored.LogState).Decode(val)
		}
		return true, nil
	})
}
