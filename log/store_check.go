package log

import (
	"sync"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// StoreChecker verifies that the object store still has uploaded records. Retention asks before it deletes them from this disk, which is the last
// moment at which they can be uploaded again. Implementations must be comparable.
type StoreChecker interface {
	// CheckStored does not wait. It calls done once, from any goroutine: with the offset, between from and to, below which the disk may give its records up.
	CheckStored(l *Log, from, to kafkaproto.Offset, done func(passed kafkaproto.Offset))
}

// storeChecks are the verifications that retention has requested. A log has one at a time.
type storeChecks struct {
	mu      sync.Mutex
	running map[*Log]bool
	passed  []passedCheck
}

type passedCheck struct {
	l  *Log
	to offset
}

// begin asks whether the log may start there. It returns false if there is nobody to ask.
func (s *storeChecks) begin(l *Log, start offset) bool {
	l.mu.Lock()
	checker, from := l.cfg.Store, l.start
	l.mu.Unlock()
	if checker == nil {
		return false
	}
	s.mu.Lock()
	asked := s.running[l]
	if s.running == nil {
		s.running = map[*Log]bool{}
	}
	s.running[l] = true
	s.mu.Unlock()
	if !asked {
		checker.CheckStored(l, from, start, func(passed offset) { s.end(l, passed) })
	}
	return true
}

func (s *storeChecks) end(l *Log, to offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, l)
	s.passed = append(s.passed, passedCheck{l, to})
}

// retainChecked deletes what has passed its check, as far as retention still wants that.
func (m *maintenance) retainChecked(now time.Time) {
	m.checks.mu.Lock()
	passed := m.checks.passed
	m.checks.passed = nil
	m.checks.mu.Unlock()
	var body []byte
	for _, c := range passed {
		start, _ := m.newStart(c.l, now)
		if start = min(start, c.to); start > c.l.Ends().Local {
			body = m.moveStart(body, c.l, start)
		}
	}
	m.push(body)
}
