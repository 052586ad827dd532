package controller

import (
	"testing"
	"time"
)

func TestRestoredImageCannotReachOriginalBrokers(t *testing.T) {
	t.Parallel()
	listener := Listener{Name: "CLIENT", Protocol: "SASL_SSL", Host: "live", Port: 9092}
	before, _, err := NewImage().Replay(append(firstReleaseCluster(), &BrokerRegistered{Broker: Broker{ID: 9, Epoch: 99, Listeners: []Listener{listener}}}))
	if err != nil {
		t.Fatal(err)
	}
	after, err := before.Restored(RestoreOptions{Directory: func(int32) [16]byte { return [16]byte{1} }})
	if err != nil {
		t.Fatal(err)
	}
	if b, _ := before.Broker(9); b.Listeners[0] != listener {
		t.Errorf("the original image has changed: %+v", b.Listeners)
	}
	listener.Port = 0 // the protocol stays, because the admin listener derives its authentication from it
	if b, _ := after.Broker(9); b.Listeners[0] != listener {
		t.Errorf("got %+v, want %+v", b.Listeners[0], listener)
	}
}

// A recovered quorum makes observers of the voters that it keeps, so no promotion of the lost quorum may be finished.
func TestRestoredImageHasNoPendingRoles(t *testing.T) {
	t.Parallel()
	first, _, err := NewImage().Replay(firstReleaseCluster())
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(first, Defaults{})
	if err := m.Replay(m.Step(time.Time{}, Input{Command: SetPendingRole{ID: 2, Role: VoterRole}}).Records); err != nil {
		t.Fatal(err)
	}
	if roles := ParsePendingRoles(m.Image().Config(PendingRolesConfig, "")); roles[2] != VoterRole {
		t.Fatalf("at level 0 the stored roles are %v", roles)
	}
	restored, err := m.Image().Restored(RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if roles := restored.Config(PendingRolesConfig, ""); len(roles) > 0 {
		t.Errorf("restored roles: %v", roles)
	}
}

func TestOnlyFullRestoreEndsRollbackToKafka(t *testing.T) {
	t.Parallel()
	step := "place"
	before, _, err := NewImage().Replay(append(firstReleaseCluster(),
		originField.set("", "snapshot"), &ConfigChanged{Resource: ConfigResource{Kind: BrokerConfig}, Key: backStepKey, Value: &step}))
	if err != nil {
		t.Fatal(err)
	}
	for want, o := range map[string]RestoreOptions{"": {Directory: func(int32) [16]byte { return [16]byte{1} }}, step: {}} {
		after, err := before.Restored(o)
		if err != nil {
			t.Fatal(err)
		}
		if got := after.BackStep(); got != want || after.Config(OriginConfig, "") == nil {
			t.Errorf("step %q, want %q; origin %v", got, want, after.Config(OriginConfig, ""))
		}
	}
}
