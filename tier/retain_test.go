package tier

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestMinAgeOverridesRetention(t *testing.T) {
	m := Manifest{Objects: []Object{{Next: 10, Size: 100, Latest: 1000}, {Name: Name{First: 10}, Next: 20, Size: 100, Latest: 9000}}}
	if start, _ := m.expired(10_000, Retention{MinAge: 5 * time.Second}, 0); start != 10 {
		t.Errorf("the log starts at %d, want 10", start)
	}
}

func TestHoldOverridesRetentionWithinItsLimit(t *testing.T) {
	m := Manifest{Objects: []Object{{Next: 10, Size: 100}, {Name: Name{First: 10}, Next: 20, Size: 100}, {Name: Name{First: 20}, Next: 30, Size: 100}}}
	for retention, want := range map[Retention]kafkaproto.Offset{
		{HeldFrom: 9, HoldBytes: 1000}:  0,
		{HeldFrom: 10, HoldBytes: 1000}: 10,
		{HoldBytes: 101}:                10,
		{HoldBytes: 100}:                20,
		{}:                              30,
	} {
		if start, _ := m.expired(10_000, retention, 0); start != want {
			t.Errorf("%+v: the log starts at %d, want %d", retention, start, want)
		}
	}
}
