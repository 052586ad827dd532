package link

// What a node knows about the source's brokers and topics, for the requests that it forwards or relays.

import (
	"context"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxViewAge is the age at which a client's Metadata request makes the node read the source's again.
	maxViewAge = time.Second
	// briefWait limits how long a request waits for that. It holds up the client's connection meanwhile.
	briefWait = time.Second
)

// sourceView is the source's metadata at one time.
type sourceView struct {
	readAt time.Time
	// routes omits the partitions without a mirror, because a switch would lose what is written to them.
	routes   *controller.Image
	orphans  map[kafkaproto.TopicID]bool // the mirrors whose topics the source lacks
	extended bool                        // a topic has more partitions than its mirror
}

// fencedRoutes caches the routes of a view in which the silent brokers are fenced.
type fencedRoutes struct {
	view   *sourceView
	health *brokerHealth
	routes *controller.Image
}

var noRoutes = controller.NewImage()

// Routes implements gateway.Upstream.
func (u *upstream) Routes() *controller.Image {
	view, health := u.view.get(), u.health.Load()
	switch {
	case view == nil:
		return noRoutes
	case health == nil || len(health.silent) == 0:
		return view.routes
	}
	if cached := u.fenced.Load(); cached != nil && cached.view == view && cached.health == health {
		return cached.routes
	}
	var events []controller.Event
	for b := range view.routes.Brokers() {
		if slices.Contains(health.silent, b.ID) {
			events = append(events, &controller.BrokerRegistered{Broker: controller.Broker{ID: b.ID, Listeners: b.Listeners, Fenced: true}})
		}
	}
	routes, _, err := view.routes.Replay(events)
	if err != nil { // a registration cannot fail
		return view.routes
	}
	u.fenced.Store(&fencedRoutes{view, health, routes})
	return routes
}

// Lacks implements forwarding.Source.
func (u *upstream) Lacks(id kafkaproto.TopicID) bool {
	view := u.view.get()
	return view != nil && view.orphans[id]
}

// Refresh implements gateway.Upstream.
func (u *upstream) Refresh(wait bool) {
	if done := u.view.reload(); wait {
		u.awaitBriefly(done)
	}
}

// Sync implements forwarding.Source.
func (u *upstream) Sync() {
	if view := u.view.get(); view != nil && u.s.now().Sub(view.readAt) < maxViewAge {
		return
	}
	u.Refresh(true)
	if view := u.view.get(); view != nil && view.extended {
		u.awaitBriefly(u.topics.reload())
	}
}

// awaitBriefly waits for a load, unless that may be waiting for a broker that does not respond.
func (u *upstream) awaitBriefly(done <-chan struct{}) {
	if health := u.health.Load(); health == nil || !health.unreachable && len(health.silent) == 0 {
		u.s.node().Wait(context.Background(), briefWait, done)
	}
}

func (s *source) readView(ctx context.Context) (*sourceView, error) {
	view := &sourceView{readAt: s.now(), orphans: map[kafkaproto.TopicID]bool{}}
	before := s.Quorum.Image()
	m, err := s.metadata(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, t := range s.orphans(before, m.Topics) {
		view.orphans[t.ID] = true
	}
	var events []controller.Event
	for _, b := range m.Brokers {
		events = append(events, &controller.BrokerRegistered{Broker: controller.Broker{ID: b.NodeID, Listeners: []controller.Listener{{Host: b.Host, Port: b.Port}}}})
	}
	image := s.Quorum.Image()
	for _, t := range m.Topics {
		mirror, ok := image.TopicByID(t.TopicID)
		if !ok || mirror.MirroredBy() != s.opened.Name {
			continue
		}
		view.extended = view.extended || len(t.Partitions) > len(mirror.Partitions)
		leaders := slices.Repeat([]int32{controller.NoLeader}, len(mirror.Partitions))
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(leaders) {
				leaders[p.Partition] = max(p.Leader, controller.NoLeader)
			}
		}
		events = append(events, &controller.TopicCreated{ID: mirror.ID, Name: mirror.Name})
		for n, leader := range leaders {
			events = append(events, &controller.PartitionChanged{Topic: mirror.ID, Partition: controller.Partition{ID: kafkaproto.PartitionID(n), Leader: leader}})
		}
	}
	view.routes, _, err = controller.NewImage().Replay(events)
	return view, err
}
