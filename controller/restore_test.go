package controller

import "testing"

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
