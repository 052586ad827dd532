package broker

import (
	"errors"
	"sync"
	"time"
)

// otherProtocol is the error for a client that does not speak the Kafka protocol. Its value describes what the client
// sent.
type otherProtocol string

func (p otherProtocol) Error() string { return "not the Kafka protocol: this looks like " + string(p) }

// logKey returns the logLimiter key for a failed connection: the client's address, plus the protocol if it is not
// Kafka's. Other details are left out, so that password guessing cannot produce a log line per attempt.
func logKey(ip string, reason error) string {
	if p, ok := errors.AsType[otherProtocol](reason); ok {
		return ip + " " + string(p)
	}
	return ip
}

// logLimiter rate-limits warnings that clients can trigger at will. Its keys are usually client addresses.
type logLimiter struct {
	mu     sync.Mutex
	logged map[string]time.Time
}

const (
	// logInterval is the minimum time between two log lines with the same key.
	logInterval = 10 * time.Second
	// maxLogKeys limits the tracked keys. Beyond it, new keys are not logged until old ones expire.
	maxLogKeys = 1000
)

// mayLog reports whether a line with this key may be logged now, and if so records it.
func (s *logLimiter) mayLog(key string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.logged[key]; ok && now.Sub(last) < logInterval {
		return false
	}
	if len(s.logged) >= maxLogKeys {
		for other, last := range s.logged {
			if now.Sub(last) >= logInterval {
				delete(s.logged, other)
			}
		}
		if len(s.logged) >= maxLogKeys {
			return false
		}
	}
	if s.logged == nil {
		s.logged = map[string]time.Time{}
	}
	s.logged[key] = now
	return true
}
