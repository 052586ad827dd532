package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// storedRetention is kept in the index, to notice a retention that was lowered around a restart. Without the key, as in the data of
// older releases, the retention counts as lowered from no limit.
type storedRetention struct {
	time, bytes int64  // the limits of the last configuration; math.MaxInt64: none
	loweredAt   offset // the log's end when a limit was last lowered
}

func (s storedRetention) encode(incarnation uint64) []byte {
	b := binary.AppendUvarint(nil, incarnation)
	for _, v := range [...]int64{s.time, s.bytes, int64(s.loweredAt)} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return b
}

func decodeRetention(v []byte) (s storedRetention, incarnation uint64, err error) {
	r := varint.Reader{Rest: v}
	incarnation = r.Uint()
	s = storedRetention{time: int64(r.Uint()), bytes: int64(r.Uint()), loweredAt: offset(r.Uint())}
	if r.Bad {
		return s, 0, indexkey.ErrMalformed
	}
	return s, incarnation, nil
}
