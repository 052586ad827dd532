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

func TestRetentionCountsObjectsOfUnwrittenManifestOnce(t *testing.T) {
	m, _ := New(0, Config{Uploads: 4, Objects: 100, ObjectBytes: 1})
	m.Step(0, ManifestRead{})
	for first := range kafkaproto.Offset(3) {
		put := m.Step(0, Offer{First: first, Next: first + 1, Bytes: 100})[0].(PutObject)
		m.Step(0, ObjectPut{Object: Object{Name: put.Name, Next: put.Next, Size: 100}})
	}
	actions := m.Step(0, Retain{Retention: Retention{Time: -1, Bytes: 200}, Untiered: 300, View: m.View()})
	if len(actions) != 1 || actions[0] != (MoveStart{1}) {
		t.Errorf("the actions are %+v, want only the first object to expire", actions)
	}
}

func TestObjectsWithoutTimestampsExpireAfterTheirFirstRetentionCheck(t *testing.T) {
	untimed := func(first kafkaproto.Offset) Object {
		return Object{Name: Name{First: first}, Next: first + 1, Size: 100, Latest: kafkaproto.NoTimestamp}
	}
	stored := &Manifest{Objects: []Object{untimed(0), untimed(1), untimed(2)}, Epochs: []EpochStart{{}}}
	page, ref := stored.buildPage(Name{}, 2)
	stored.replaceWithPage(ref)
	m, _ := New(0, Config{Objects: 100, DeleteDelay: time.Hour})
	m.Step(0, ManifestRead{Data: stored.Encode(), Version: "v", Local: Local{End: 3, OnDisk: 3}})
	retain := Retain{Retention: Retention{Time: time.Minute, Bytes: -1}}
	m.Step(100_000, retain)
	if actions := m.Step(159_000, retain); len(actions) > 0 {
		t.Fatalf("too early: %+v", actions)
	}
	m.Step(160_000, retain)
	if actions := m.Step(160_000, PageRead{ref.Name, page.Encode()}); len(actions) != 1 || actions[0] != (MoveStart{3}) {
		t.Errorf("the actions are %+v, want all objects to expire", actions)
	}
}
