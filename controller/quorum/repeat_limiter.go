package quorum

import (
	"sync"
	"time"
)

// Limits for log messages that would otherwise repeat endlessly, such as those about an unreachable member or a client
// on the wrong port.
const (
	repeatInterval = 10 * time.Second
	maxRepeats     = 1024 // distinct messages that are tracked; beyond that, the limiter is reset
)

// repeatLimiter allows each log message once per repeatInterval.
type repeatLimiter struct {
	now func() time.Time

	mu       sync.Mutex
	messages map[string]*loggedMessage
}

type loggedMessage struct {
	last    time.Time
	skipped int
}

// allow reports whether to log a message now, and how many times it was suppressed since it was last logged.
func (s *repeatLimiter) allow(text string) (skipped int, ok bool) {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.messages[text]; m != nil {
		if now.Sub(m.last) < repeatInterval {
			m.skipped++
			return 0, false
		}
		skipped = m.skipped
		m.last, m.skipped = now, 0
		return skipped, true
	}
	if s.messages == nil || len(s.messages) >= maxRepeats {
		s.messages = map[string]*loggedMessage{}
	}
	s.messages[text] = &loggedMessage{last: now}
	return 0, true
}
