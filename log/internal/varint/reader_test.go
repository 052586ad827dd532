package varint

import (
	"encoding/binary"
	"testing"
)

func TestReaderDetectsEveryTruncation(t *testing.T) {
	b := binary.AppendUvarint(binary.AppendVarint(nil, -300), 1<<40)
	b = append(b, 7, 2, 'o', 'k')
	for n := range len(b) + 1 {
		r := Reader{Rest: b[:n]}
		equal := r.Int() == -300 && r.Uint() == 1<<40 && r.Byte() == 7 && string(r.Take(r.Count())) == "ok"
		if whole := n == len(b); equal != whole || r.Bad == whole {
			t.Errorf("%d of %d bytes: equal %v, bad %v", n, len(b), equal, r.Bad)
		}
	}
}

func TestCountIsLimitedByTheInput(t *testing.T) {
	r := Reader{Rest: binary.AppendUvarint(nil, 1<<30)}
	if n := r.Count(); n != 0 || !r.Bad {
		t.Errorf("count %d, bad %v", n, r.Bad)
	}
}
