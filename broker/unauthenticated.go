package broker

import (
	"errors"
	"sync"
	"time"
)

// otherProtocol is what a client speaks instead of Kafka's protocol.
type otherProtocol string

func (p otherProtocol) Error() string { return "not the Kafka protocol: this looks like " + string(p) }

// mistakeOf is what strangers remembers: the address, and the protocol if it is another one. Whoever tries passwords can't have a line for each.
func mistakeOf(ip string, reason error) string {
	if p, ok := errors.AsType[otherProtocol](reason); ok {
		return ip + " " + string(p)
	}
	return ip
}

// unauthenticatedClients remembers the addresses of clients whose mistakes were logged.
type unauthenticatedClients struct {
	mu     sync.Mutex
	logged map[string]time.Time
}

const (
	// unauthenticatedInterval is the time between two lines of the log about clients of one address.
	unauthenticatedInterval = 10 * time.Second
	// maxUnauthenticated bounds the addresses that are remembered. Beyond it nothing is logged until some are forgotten.
	maxUnauthenticated = 1000
)

// mayLog tells whether the log may have a line about an address now.
func (s *unauthenticatedClients) mayLog(ip string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.logged[ip]; ok && now.Sub(last) < unauthenticatedInterval {
		return false
	}
	if len(s.logged) >= maxUnauthenticated {
		for other, last := range s.logged {
			if now.Sub(last) >= unauthenticatedInterval {
				delete(s.logged, other)
			}
		}
		if len(s.logged) >= maxUnauthenticated {
			return false
		}
	}
	if s.logged == nil {
		s.logged = map[string]time.Time{}
	}
	s.logged[ip] = now
	return true
}
