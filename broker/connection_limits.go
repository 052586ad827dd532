package broker

import (
	"errors"
	"math"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/ratelimit"
)

// Limits on the number of connections, which may change while the broker runs:
//   - max.connections.per.ip, and max.connections.per.ip.overrides for some addresses, apply to every listener.
//   - max.connections applies to all listeners together. Replication must work even if clients use every slot, so a dedicated inter-broker
//     listener always accepts connections, and the least recently used connection of another listener is closed. A listener shared with
//     clients has no such exemption. This matches Kafka, except that excess connections are closed instead of waiting.
//   - listener.name.NAME.max.connections applies to one listener, including the inter-broker listener.
//   - max.connection.creation.rate applies to all listeners together except the inter-broker listener, and separately to each listener,
//     which may have its own. Connections beyond it wait until they are accepted.
//   - Connections of the admin API (ServeKnown) are always accepted, so that operators can inspect a broker at its limit. The API has
//     limits of its own. A client of a gateway counts only where it has connected.

// errGaveWay is why a client's connection was closed for another broker's.
var errGaveWay = errors.New("max.connections reached: closed to admit an inter-broker connection")

// admitLocked says why a new connection can't be let in, "" if it can, and which other one is to be closed for it, if any.
func (s *Server) admitLocked(c *conn) (refused string, leaves *conn) {
	limit := s.config.Int("max.connections")
	if limit <= 0 {
		limit = math.MaxInt
	}
	switch {
	case s.closed || s.draining:
		return "shutting down", nil
	case c.known:
		return "", nil
	case s.perIP[c.ip] >= s.config.MaxConnectionsFrom(c.ip):
		return "max.connections.per.ip", nil
	case s.perListener[c.listener] >= s.listenerLimit(c.listener):
		return s.config.Listener(c.listener).Name("max.connections"), nil
	case len(s.conns) >= s.limits.connections && (!s.onlyBetweenBrokers(c.listener) || s.perListener[c.listener] >= s.limits.connections):
		return "node.memory.bytes", nil
	case len(s.conns)-s.perListener[ForwardedListener] < limit:
		return "", nil
	case s.onlyBetweenBrokers(c.listener):
		return "", s.leastRecentlyUsed(c.listener)
	}
	return "max.connections", nil
}

// listenerLimit is how many connections one listener may have.
func (s *Server) listenerLimit(listener string) int {
	if v := s.config.Listener(listener); v.Own("max.connections") {
		return v.Int("max.connections")
	}
	return math.MaxInt
}

// connectionRate limits how many connections are accepted in a second.
type connectionRate struct {
	limiter ratelimit.Limiter
}

const (
	rateBurst = 10 * time.Second // Kafka counts over ten seconds and the present one
	rateWait  = time.Second      // the longest wait for one connection, as in Kafka
)

// next returns how long the next connection must wait. A rate of 0 counts as 1, not as unlimited.
func (r *connectionRate) next(now time.Time, perSecond int) time.Duration {
	return min(r.limiter.Take(now, 1, int64(max(perSecond, 1)), rateBurst), rateWait)
}

// awaitRate waits until one more connection of a listener may be accepted. It returns false if the server ends.
func (s *Server) awaitRate(listener string, own *connectionRate) bool {
	const property = "max.connection.creation.rate"
	now := s.env.Clock.Now()
	wait := own.next(now, s.config.Listener(listener).Int(property))
	if limit := s.config.Int(property); limit < math.MaxInt32 { // else there is none
		s.mu.Lock()
		if !s.onlyBetweenBrokers(listener) {
			wait = max(wait, s.rate.next(now, limit))
		}
		s.mu.Unlock()
	}
	return wait == 0 || env.Sleep(s.ctx, s.env.Clock, wait)
}

// onlyBetweenBrokers says whether a listener is the one between brokers, and clients have another one.
func (s *Server) onlyBetweenBrokers(listener string) bool {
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

// leastRecentlyUsed is the connection of the other listeners on which nothing has moved for the longest time, nil if there is none.
func (s *Server) leastRecentlyUsed(except string) *conn {
	var oldest *conn
	for c := range s.conns {
		if c.listener != except && !c.forwarded && (oldest == nil || c.active.Load() < oldest.active.Load()) {
			oldest = c
		}
	}
	return oldest
}

// countedAt is the address at which max.connections.per.ip counts a connection. Those of the admin API are no connections from their user's.
func (p *peer) countedAt() string {
	if p.known {
		return ""
	}
	return p.ip
}
