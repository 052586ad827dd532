package stored

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// Retention is kept in the index, to notice a retention that was lowered around a restart. Without the key, as in the data of
// older releases, the retention counts as lowered from no limit.
type Retention struct {
	Time, Bytes int64  // the limits of the last configuration; math.MaxInt64: none
	LoweredAt   offset // the log's end when a limit was last lowered
}

func (s Retention) Encode(incarnation uint64) []byte {
	b := binary.AppendUvarint(nil, incarnation)
	for _, v := range [...]int64{s.Time, s.Bytes, int64(s.LoweredAt)} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return b
}

func DecodeRetention(v []byte) (s Retention, incarnation uint64, err error) {
	r := varint.Reader{Rest: v}
	incarnation = r.Uint()
	s = Retention{Time: int64(r.Uint()), Bytes: int64(r.Uint()), LoweredAt: offset(r.Uint())}
	if r.Bad {
		return s, 0, indexkey.ErrMalformed
	}
	return s, incarnation, nil
}
