package txns

import (
	"testing"

	"github.com/streambus/streambus/internal/machine"
)

func TestReplaySkipsUnknownKeyVersions(t *testing.T) {
	for _, test := range []struct {
		key  string
		read bool
	}{{"\x00\x01\x00\x01a", true}, {"\x00\x00\x00\x01", false}, {"\x00", false}, {"", false}} {
		m := New(Options{}, 0)
		if err := m.Replay(0, machine.NoProducer, machine.Record{Key: []byte(test.key), Value: []byte{0, 7}}); (err == nil) != test.read {
			t.Errorf("%q: %v", test.key, err)
		}
		if len(m.transactions) != 0 {
			t.Errorf("%q: has made an id", test.key)
		}
	}
}
