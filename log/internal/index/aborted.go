package index

// The keys of aborted transactions, and the record of which of them have been checked against their markers.

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/stored"
)

// EachAborted calls fn with the aborted transactions of a log whose markers are in [from, upTo), until fn returns false.
func (x *Index) EachAborted(id tp, from, upTo offset, fn func(producer.AbortedTxn) (bool, error)) error {
	return x.scanAborted(id, from, upTo, func(marker offset, v []byte) (bool, error) {
		a, err := stored.DecodeAborted(marker, v)
		if err != nil {
			return false, err
		}
		return fn(a)
	})
}

// EachAbortMarker calls fn with the offsets of those markers, until fn returns false. It does not decode the transactions.
func (x *Index) EachAbortMarker(id tp, from, upTo offset, fn func(marker offset) (bool, error)) error {
	return x.scanAborted(id, from, upTo, func(marker offset, _ []byte) (bool, error) { return fn(marker) })
}

func (x *Index) scanAborted(id tp, from, upTo offset, fn func(marker offset, v []byte) (bool, error)) error {
	lower, upper := indexkey.OfOffset(nil, indexkey.Aborted, id, from), indexkey.OfOffset(nil, indexkey.Aborted, id, upTo)
	return x.scan(lower, upper, func(k, v []byte) (bool, error) {
		_, marker, err := indexkey.DecodeOffset(k)
		if err != nil {
			return false, err
		}
		return fn(marker, v)
	})
}

// SetAborted stores an aborted transaction.
func (b *Batch) SetAborted(id tp, a *producer.AbortedTxn) {
	b.set(indexkey.OfOffset(nil, indexkey.Aborted, id, a.Last), stored.EncodeAborted(nil, a))
}

// DeleteAborted deletes the aborted transaction that ends at a marker.
func (b *Batch) DeleteAborted(id tp, marker offset) {
	b.set(indexkey.OfOffset(nil, indexkey.Aborted, id, marker), nil)
}

// DeleteAllAborted deletes the aborted transactions that the index has of a log. It takes effect in ResolveDeletions.
func (b *Batch) DeleteAllAborted(id tp) {
	b.delExisting(indexkey.OfLog(nil, indexkey.Aborted, id), indexkey.AfterLog(nil, indexkey.Aborted, id))
}

// Aborted returns the aborted transactions of a log whose markers are in [from, upTo).
func (x *Index) Aborted(id tp, from, upTo offset) (all []producer.AbortedTxn, err error) {
	err = RetryRepaired(func() error {
		all = nil
		return x.scan(indexkey.OfOffset(nil, indexkey.Aborted, id, from), indexkey.OfOffset(nil, indexkey.Aborted, id, upTo), func(k, v []byte) (bool, error) {
			_, last, err := indexkey.DecodeOffset(k)
			if err != nil {
				return false, err
			}
			a, err := stored.DecodeAborted(last, v)
			all = append(all, a)
			return true, err
		})
	})
	return all, err
}

// CleanedFiles returns the files that have cleaned runs of a log, and whether all of them are checked: by the index's record, or by
// being in unstored.
func (x *Index) CleanedFiles(id tp, unstored []uint32) (files []uint32, checked bool, err error) {
	value, err := x.get(indexkey.OfLog(nil, indexkey.Checked, id))
	if err != nil {
		return nil, false, err
	}
	known := slices.Clone(unstored)
	for ; len(value) >= 4; value = value[4:] {
		known = append(known, binary.BigEndian.Uint32(value))
	}
	checked = true
	err = x.Runs(id, 0, 1<<62, func(r *stored.Run) (bool, error) {
		if r.Cleaned && !slices.Contains(files, r.File) {
			files = append(files, r.File)
			checked = checked && slices.Contains(known, r.File)
		}
		return r.Cleaned, nil // like CleanedEnd
	})
	return files, checked, err
}

// SetChecked stores the files whose cleaned runs of a log have been checked for abort markers.
func (b *Batch) SetChecked(id tp, files []uint32) {
	var value []byte
	for _, file := range files {
		value = binary.BigEndian.AppendUint32(value, file)
	}
	b.set(indexkey.OfLog(nil, indexkey.Checked, id), value)
}
