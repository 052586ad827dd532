package broker

import (
	"iter"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// topology is the cluster metadata as seen by the clients of one listener. They can reach only brokers that have the
// same listener.
type topology struct {
	image    *controller.Image
	listener string
	byID     bool     // the connection is from ServeKnown; see addressOfNode
	gateway  *Gateway // set on a gateway listener, whose clients see only virtual brokers
	virtual  virtualBrokers
	// alive caches the sorted ids for which isAlive is true; see withAliveCache. If it is nil, isAlive consults the
	// image.
	alive []int32

	noneReported bool // withAliveCache has found that no broker reports offline replicas
}

func (c *conn) topology(image *controller.Image) topology {
	t := topology{image: image, listener: c.listener, byID: c.preauthenticated, gateway: c.options.Gateway}
	if t.gateway != nil {
		t.virtual = virtualBrokersFor(c)
	}
	return t
}

// advertised iterates over the brokers that responses may list.
func (t topology) advertised() iter.Seq[*controller.Broker] {
	if t.gateway != nil {
		brokers := make([]*controller.Broker, t.virtual.count)
		for i := range brokers {
			brokers[i] = &controller.Broker{ID: kafkaproto.GatewayID + int32(i)}
		}
		return slices.Values(brokers)
	}
	return t.image.Brokers()
}

// target returns the broker id that the client must use to reach a partition's leader.
func (t topology) target(topic *controller.Topic, p *controller.Partition) int32 {
	if t.gateway != nil {
		return t.virtual.leader(t.image, topic, p.ID)
	}
	return p.Leader
}

// address returns a broker's address on the client's listener, false if the broker doesn't have that listener.
func (t topology) address(b *controller.Broker) (controller.Listener, bool) {
	if t.byID {
		return addressOfNode(b.ID), true
	}
	if g := t.gateway; g != nil {
		return controller.Listener{Name: t.listener, Host: g.Host, Port: g.Port}, true
	}
	i := t.indexOfListener(b)
	if i < 0 {
		return controller.Listener{}, false
	}
	return b.Listeners[i], true
}

// reachable reports whether a broker has the client's listener.
func (t topology) reachable(b *controller.Broker) bool {
	return t.byID || t.gateway != nil || t.indexOfListener(b) >= 0
}

func (t topology) indexOfListener(b *controller.Broker) int {
	return slices.IndexFunc(b.Listeners, func(l controller.Listener) bool { return l.Name == t.listener })
}

// withAliveCache returns a copy that is faster for describing many partitions.
func (t topology) withAliveCache() topology {
	alive := []int32{}
	for b := range t.image.Brokers() {
		if t.isAlive(b.ID) {
			alive = append(alive, b.ID)
		}
	}
	slices.Sort(alive)
	t.alive = alive
	t.noneReported = !controller.OfflineReplicas{Image: t.image}.Exist()
	return t
}

// isAlive reports whether a broker is unfenced and has the client's listener.
func (t topology) isAlive(id int32) bool {
	if t.alive != nil {
		_, found := slices.BinarySearch(t.alive, id)
		return found
	}
	b, ok := t.image.Broker(id)
	return ok && !b.Fenced && t.reachable(b)
}

// offline returns the replicas that the client can't reach, or whose broker cannot serve them.
func (t topology) offline(topic *controller.Topic, p *controller.Partition) []int32 {
	var out []int32
	reported := controller.OfflineReplicas{Image: t.image}
	for _, id := range p.Replicas {
		if !t.isAlive(id) || !t.noneReported && reported.Has(topic.ID, p, id) {
			out = append(out, id)
		}
	}
	return out
}

// online returns the replicas that the client can reach.
func (t topology) online(replicas []int32) []int32 {
	out := make([]int32, 0, len(replicas))
	for _, id := range replicas {
		if t.isAlive(id) {
			out = append(out, id)
		}
	}
	return out
}

// leader returns a partition's leader, or -1 if the client cannot reach it. noListener reports that the leader is
// registered but lacks the client's listener. That is a configuration mistake, for which clients get a distinct error.
func (t topology) leader(topic *controller.Topic, p *controller.Partition) (id int32, noListener bool) {
	if t.alive != nil && t.isAlive(p.Leader) {
		return t.target(topic, p), false
	}
	b, ok := t.image.Broker(p.Leader)
	if !ok {
		return controller.NoLeader, false
	}
	if !t.reachable(b) {
		return controller.NoLeader, true
	}
	return t.target(topic, p), false
}

// controllerID returns the broker to which clients send admin requests, -1 if there is none. Any broker can handle them. The first choice
// is the active controller, then this broker, then any other that the client can reach. A broker that is shutting down is the last choice.
func (s *Server) controllerID(t topology) int32 {
	if t.gateway != nil {
		return kafkaproto.GatewayID
	}
	if id, _, ok := s.quorum.Leader(); ok && t.isServing(id) {
		return id
	}
	if t.isServing(s.nodeID) {
		return s.nodeID
	}
	found := int32(-1)
	for b := range t.image.Brokers() {
		if t.isServing(b.ID) || found < 0 && t.isAlive(b.ID) {
			found = b.ID
		}
	}
	return found
}

// isServing reports whether a broker is alive, reachable and not shutting down.
func (t topology) isServing(id int32) bool {
	b, ok := t.image.Broker(id)
	return ok && !b.ShuttingDown && t.isAlive(id)
}
