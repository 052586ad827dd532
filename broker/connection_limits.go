package broker

// The server's side of connection limits. Package connlimit has the rules.

import (
	"errors"
	"net/netip"

	"github.com/streambus/streambus/broker/internal/connlimit"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
)

// errEvictedForBroker is the close reason of a client connection whose slot was given to a broker.
var errEvictedForBroker = errors.New("max.connections reached: closed to admit an inter-broker connection")

// shuttingDown is the only rejection of a connection that is not due to a limit.
const shuttingDown = "shutting down"

// admitLocked checks a new connection against the limits. rejection names the limit that was reached, or is empty if
// the connection is admitted. If evict is not nil, the caller must close that connection to free a slot.
func (s *Server) admitLocked(c *conn) (rejection string, evict *conn) {
	if s.closed || s.draining {
		return shuttingDown, nil
	}
	if !s.connLimiter.WithinQuota(c.limited(), s.creationQuota(c.ip), c.opened) {
		return "connection_creation_rate", nil
	}
	rejection, full := s.connLimiter.Admit(c.limited())
	if full {
		evict = s.leastRecentlyUsed(c.listener)
	}
	return rejection, evict
}

// creationQuota returns how many connections an address may open per second, or 0 if it has no quota.
func (s *Server) creationQuota(ip string) int64 {
	quotas := s.quorum.Image().Quotas()
	if !quotas.Any(security.ConnectionCreationRate) {
		return 0
	}
	address, _ := netip.ParseAddr(ip) // any other peer gets the default quota
	return int64(quotas.ForAddress(address.Unmap()))
}

// limited describes the connection to the limiter.
func (c *conn) limited() connlimit.Conn {
	return connlimit.Conn{Listener: c.listener, IP: c.ip, Exempt: c.preauthenticated, Forwarded: c.listener == ForwardedListener}
}

// awaitRate waits until the creation rate allows another connection on a listener. It returns false if the server
// closes first.
func (s *Server) awaitRate(listener string, listenerRate *connlimit.Rate) bool {
	now := s.env.Clock.Now()
	s.mu.Lock()
	wait := s.connLimiter.Delay(listener, listenerRate, now)
	s.mu.Unlock()
	return wait == 0 || env.Sleep(s.ctx, s.env.Clock, wait)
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
