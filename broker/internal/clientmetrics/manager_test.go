package clientmetrics

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

var emptyImage = controller.NewImage()

func request(client int, at time.Duration) Request {
	return Request{ID: InstanceID{1, byte(client >> 8), byte(client)}, Received: time.Unix(1e9, 0).Add(at), Image: emptyImage, Registered: func() {}}
}

func TestLeastRecentlyUsedClientIsEvicted(t *testing.T) {
	m := NewManager()
	for client := range maxClients + 1 {
		if _, err := m.Subscription(request(client, 0)); err != nil {
			t.Fatal(err)
		}
	}
	if len(m.clients) != maxClients {
		t.Errorf("%d clients are tracked, want %d", len(m.clients), maxClients)
	}
	if _, err := m.Subscription(request(1, 0)); err != kafkaproto.ErrThrottlingQuotaExceeded {
		t.Errorf("a tracked client's second request: %v", err)
	}
	if _, err := m.Subscription(request(0, 0)); err != nil {
		t.Errorf("the evicted client's second request: %v", err)
	}
}

func TestPushesAreLimitedToOnePerInterval(t *testing.T) {
	m := NewManager()
	c, err := m.Subscription(request(0, 0))
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		at   time.Duration
		push Push
		want error
	}{
		{0, Push{SubscriptionID: c.SubscriptionID}, nil},
		{c.Interval - 1, Push{SubscriptionID: c.SubscriptionID}, kafkaproto.ErrThrottlingQuotaExceeded},
		{c.Interval, Push{SubscriptionID: c.SubscriptionID + 1}, kafkaproto.ErrUnknownSubscriptionID},
		{c.Interval, Push{SubscriptionID: c.SubscriptionID, Terminating: true}, nil},
		{2 * c.Interval, Push{SubscriptionID: c.SubscriptionID}, kafkaproto.ErrInvalidRequest},
	} {
		if _, err := m.Push(request(0, step.at), step.push); err != step.want {
			t.Errorf("push %d: %v, want %v", i, err, step.want)
		}
	}
}
