package broker

import (
	"errors"
	"math"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/ratelimit"
)

// Connection limits. They are dynamic configs, and so may change while the broker runs.
//
//   - max.connections.per.ip and max.connections.per.ip.overrides apply to every listener.
//   - max.connections applies to all listeners together. Replication must work even if clients use every slot, so a
//     dedicated inter-broker listener always accepts connections, and the least recently used connection of another
//     listener is closed. A listener shared with clients has no such exemption. This matches Kafka, except that excess
//     connections are closed instead of waiting.
//   - listener.name.NAME.max.connections applies to one listener, including the inter-broker listener.
//   - max.connection.creation.rate applies to all listeners together except the inter-broker listener, and also to each
//     listener, which may override it. Connections above the rate are delayed.
//   - Connections from the admin API (ServeKnown) are always accepted, so that operators can inspect a broker at its
//     limit. That API has its own limits. A gateway client counts only on the node to which it has connected.

// errEvictedForBroker is the close reason of a client connection whose slot was given to a broker.
var errEvictedForBroker = errors.New("max.connections reached: closed to admit an inter-broker connection")

// admitLocked checks a new connection against the limits. rejection names the limit that was reached, or is empty if
// the connection is admitted. If evict is not nil, the caller must close that connection to free a slot.
func (s *Server) admitLocked(c *conn) (rejection string, evict *conn) {
	limit := s.config.Int("max.connections")
	if limit <= 0 {
		limit = math.MaxInt
	}
	switch {
	case s.closed || s.draining:
		return "shutting down", nil
	case c.preauthenticated:
		return "", nil
	case s.perIP[c.ip] >= s.config.MaxConnectionsFrom(c.ip):
		return "max.connections.per.ip", nil
	case s.perListener[c.listener] >= s.listenerLimit(c.listener):
		return s.config.Listener(c.listener).Name("max.connections"), nil
	case len(s.conns) >= s.limits.connections && (!s.isDedicatedInterBroker(c.listener) || s.perListener[c.listener] >= s.limits.connections):
		return "node.memory.bytes", nil
	case len(s.conns)-s.perListener[ForwardedListener] < limit:
		return "", nil
	case s.isDedicatedInterBroker(c.listener):
		return "", s.leastRecentlyUsed(c.listener)
	}
	return "max.connections", nil
}

// listenerLimit returns the maximum number of connections of one listener.
func (s *Server) listenerLimit(listener string) int {
	if v := s.config.Listener(listener); v.Own("max.connections") {
		return v.Int("max.connections")
	}
	return math.MaxInt
}

// connectionRate limits the number of connections accepted per second.
type connectionRate struct {
	limiter ratelimit.Limiter
}

const (
	rateBurst = 10 * time.Second // Kafka measures over ten seconds plus the current one
	rateWait  = time.Second      // the longest wait for one connection, as in Kafka
)

// next returns how long the next connection must wait. A rate of 0 counts as 1, not as unlimited.
func (r *connectionRate) next(now time.Time, perSecond int) time.Duration {
	return min(r.limiter.Take(now, 1, int64(max(perSecond, 1)), rateBurst), rateWait)
}

// awaitRate waits until the creation rate allows another connection on a listener. It returns false if the server
// closes first.
func (s *Server) awaitRate(listener string, listenerRate *connectionRate) bool {
	const property = "max.connection.creation.rate"
	now := s.env.Clock.Now()
	wait := listenerRate.next(now, s.config.Listener(listener).Int(property))
	if limit := s.config.Int(property); limit < math.MaxInt32 { // MaxInt32 means unlimited
		s.mu.Lock()
		if !s.isDedicatedInterBroker(listener) {
			wait = max(wait, s.rate.next(now, limit))
		}
		s.mu.Unlock()
	}
	return wait == 0 || env.Sleep(s.ctx, s.env.Clock, wait)
}

// isDedicatedInterBroker reports whether a listener is the inter-broker listener, and clients have a different one.
func (s *Server) isDedicatedInterBroker(listener string) bool {
	if name, err := s.config.InterBrokerListener(); err != nil || name != listener {
		return false
	}
	for _, name := range s.listeners {
		if name != listener {
			return true
		}
	}
	return false
}

// leastRecentlyUsed returns the connection that has been idle longest, or nil. It skips forwarded connections and those
// of the given listener.
func (s *Server) leastRecentlyUsed(except string) *conn {
	var oldest *conn
	for c := range s.conns {
		if c.listener != except && !c.forwarded && (oldest == nil || c.lastActive.Load() < oldest.lastActive.Load()) && !c.isEnding() {
			oldest = c
		}
	}
	return oldest
}

// limitAddress returns the address under which max.connections.per.ip counts the connection. Connections from
// ServeKnown do not count against their user's address.
func (p *peer) limitAddress() string {
	if p.preauthenticated {
		return ""
	}
	return p.ip
}
