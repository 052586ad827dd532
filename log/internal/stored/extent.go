package stored

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// Extent is a range of offsets of a log.
type Extent struct {
	Log         tp
	First, Last offset
}

func (x Extent) Append(b []byte) []byte {
	b = indexkey.OfLog(b, indexkey.Run, x.Log)
	b = binary.AppendUvarint(b, uint64(x.First))
	return binary.AppendUvarint(b, uint64(x.Last-x.First))
}

func DecodeExtents(v []byte, each func(Extent)) error {
	for len(v) > 0 {
		id, err := indexkey.DecodeLog(v)
		if err != nil {
			return err
		}
		r := varint.Reader{Rest: v[indexkey.LogLen:]}
		x := Extent{Log: id, First: offset(r.Uint())}
		x.Last = x.First + offset(r.Uint())
		if r.Bad {
			return indexkey.ErrMalformed
		}
		each(x)
		v = r.Rest
	}
	return nil
}
