// Package connlimit decides whether a broker admits a new connection, and how long it waits first. It holds no sockets:
// package broker reports its listeners and connections to a Limiter, and carries out the decisions.
//
// The limits are dynamic configs, and so may change while the broker runs.
//
//   - max.connections.per.ip and max.connections.per.ip.overrides apply to every listener.
//   - max.connections applies to all listeners together. Replication must work even if clients use every slot, so a
//     dedicated inter-broker listener always accepts connections, and the least recently used connection of another
//     listener is closed. A listener shared with clients has no such exemption. This matches Kafka, except that excess
//     connections are closed instead of waiting.
//   - listener.name.NAME.max.connections applies to one listener, including the inter-broker listener.
//   - max.connection.creation.rate applies to all listeners together except the inter-broker listener, and also to each
//     listener, which may override it. Connections above the rate are delayed.
//   - The quota connection_creation_rate applies to one address. Connections above it are closed, and do not count.
//   - Connections from the admin API (ServeKnown) are always accepted, so that operators can inspect a broker at its
//     limit. That API has its own limits. A gateway client counts only on the node to which it has connected.
package connlimit

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/config"
)

// Conn describes a connection. It must be the same for Limiter.Admit and Limiter.Release.
type Conn struct {
	Listener  string
	IP        string
	Exempt    bool // always admitted, and not counted against its address
	Forwarded bool // opened by a gateway, and not counted against max.connections
}

// address returns the key under which max.connections.per.ip counts the connection.
func (c Conn) address() string {
	if c.Exempt {
		return ""
	}
	return c.IP
}

// Limiter counts the connections of a broker. It is not safe for concurrent use.
type Limiter struct {
	config   *config.Config
	capacity int

	listeners   []string // one name for each open socket
	total       int
	forwarded   int
	perIP       map[string]int
	perListener map[string]int
	rate        Rate // shared by all client listeners

	addressRates map[string]ratelimit.Limiter // of the addresses with a quota
	pruned       time.Time
}

// NewLimiter returns a Limiter without listeners. capacity is the number of connections that fit into the memory budget.
func NewLimiter(c *config.Config, capacity int) *Limiter {
	return &Limiter{config: c, capacity: capacity, perIP: map[string]int{}, perListener: map[string]int{}, addressRates: map[string]ratelimit.Limiter{}}
}

// AddListener records that a listener has started to accept connections.
func (l *Limiter) AddListener(name string) { l.listeners = append(l.listeners, name) }

// RemoveListener undoes one call of AddListener.
func (l *Limiter) RemoveListener(name string) {
	i := slices.Index(l.listeners, name)
	l.listeners = slices.Delete(l.listeners, i, i+1)
}

// Admit checks a new connection against the limits. rejection names the limit that was reached. If it is empty, the
// connection counts until Release. If evict is set, the caller must close a connection of another listener to free a slot.
func (l *Limiter) Admit(c Conn) (rejection string, evict bool) {
	rejection, evict = l.check(c)
	if rejection == "" {
		l.count(c, 1)
	}
	return rejection, evict
}

// Release frees the slot of an admitted connection.
func (l *Limiter) Release(c Conn) { l.count(c, -1) }

func (l *Limiter) count(c Conn, n int) {
	l.total += n
	if c.Forwarded {
		l.forwarded += n
	}
	l.perListener[c.Listener] += n
	address := c.address()
	l.perIP[address] += n
	if l.perIP[address] == 0 {
		delete(l.perIP, address)
	}
}

func (l *Limiter) check(c Conn) (rejection string, evict bool) {
	limit := l.config.Int("max.connections")
	if limit <= 0 {
		limit = math.MaxInt
	}
	switch {
	case c.Exempt:
		return "", false
	case l.perIP[c.IP] >= l.config.MaxConnectionsFrom(c.IP):
		return "max.connections.per.ip", false
	case l.perListener[c.Listener] >= l.listenerLimit(c.Listener):
		return l.config.Listener(c.Listener).Name("max.connections"), false
	case l.total >= l.capacity && (!l.isDedicatedInterBroker(c.Listener) || l.perListener[c.Listener] >= l.capacity):
		return "node.memory.bytes", false
	case l.total-l.forwarded < limit:
		return "", false
	case l.isDedicatedInterBroker(c.Listener):
		return "", true
	}
	return "max.connections", false
}

// listenerLimit returns the maximum number of connections of one listener.
func (l *Limiter) listenerLimit(listener string) int {
	v := l.config.Listener(listener)
	if v.Own("max.connections") {
		return v.Int("max.connections")
	}
	return math.MaxInt
}

// Rate measures the connections accepted per second. The zero value is ready for use.
type Rate struct {
	limiter ratelimit.Limiter
}

const (
	rateBurst = 10 * time.Second // Kafka measures over ten seconds plus the current one
	rateWait  = time.Second      // the longest wait for one connection, as in Kafka
)

// next returns how long the next connection must wait. A rate of 0 counts as 1, not as unlimited.
func (r *Rate) next(now time.Time, perSecond int) time.Duration {
	return min(r.limiter.Take(now, 1, int64(max(perSecond, 1)), rateBurst), rateWait)
}

// Delay counts a new connection against the creation rates, and returns how long it must wait. listenerRate belongs to
// the listener's socket.
func (l *Limiter) Delay(listener string, listenerRate *Rate, now time.Time) time.Duration {
	const property = "max.connection.creation.rate"
	wait := listenerRate.next(now, l.config.Listener(listener).Int(property))
	limit := l.config.Int(property)
	if limit < math.MaxInt32 && !l.isDedicatedInterBroker(listener) { // MaxInt32 means unlimited
		wait = max(wait, l.rate.next(now, limit))
	}
	return wait
}

// WithinQuota counts a new connection against its address's quota of connections per second, unless that would exceed it. 0 means no quota.
func (l *Limiter) WithinQuota(c Conn, perSecond int64, now time.Time) bool {
	if perSecond == 0 || c.Exempt || l.isDedicatedInterBroker(c.Listener) {
		return true
	}
	if now.Sub(l.pruned) >= rateBurst { // a limiter with full credit equals the zero value
		l.pruned = now
		maps.DeleteFunc(l.addressRates, func(_ string, rate ratelimit.Limiter) bool { return rate.Debt(now) <= -rateBurst })
	}
	rate := l.addressRates[c.IP]
	if rate.Take(now, 1, perSecond, rateBurst) > 0 {
		return false
	}
	l.addressRates[c.IP] = rate
	return true
}

// isDedicatedInterBroker reports whether a listener is the inter-broker listener, and clients have a different one.
func (l *Limiter) isDedicatedInterBroker(listener string) bool {
	if name, err := l.config.InterBrokerListener(); err != nil || name != listener {
		return false
	}
	for _, name := range l.listeners {
		if name != listener {
			return true
		}
	}
	return false
}
