package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// extent is a range of offsets of a log.
type extent struct {
	log         tp
	first, last offset
}

func (x extent) append(b []byte) []byte {
	b = indexkey.OfLog(b, indexkey.Run, x.log)
	b = binary.AppendUvarint(b, uint64(x.first))
	return binary.AppendUvarint(b, uint64(x.last-x.first))
}

func decodeExtents(v []byte, each func(extent)) error {
	for len(v) > 0 {
		id, err := indexkey.DecodeLog(v)
		if err != nil {
			return err
		}
		r := varint.Reader{Rest: v[indexkey.LogLen:]}
		x := extent{log: id, first: offset(r.Uint())}
		x.last = x.first + offset(r.Uint())
		if r.Bad {
			return indexkey.ErrMalformed
		}
		each(x)
		v = r.Rest
	}
	return nil
}
