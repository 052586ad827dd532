package log

import (
	"sync"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// StoreChecker verifies that the object store still has uploaded records. Retention calls it before it deletes their
// local copy, which is the last chance to upload them again. Implementations must be comparable.
type StoreChecker interface {
	// CheckStored must not block. It calls done once, on any goroutine, with the offset in [from, to] below which the
	// local records may be deleted.
	CheckStored(l *Log, from, to kafkaproto.Offset, done func(passed kafkaproto.Offset))
}

// storeChecks tracks the verifications that retention has requested, at most one per log.
type storeChecks struct {
	mu      sync.Mutex
	running map[*Log]bool
	passed  []passedCheck
}

type passedCheck struct {
	l  *Log
	to offset
}

// begin requests a verification of the records below start, unless one is running. It returns false if the log has no
// StoreChecker.
func (s *storeChecks) begin(l *Log, start offset) bool {
	l.mu.Lock()
	checker, from := l.cfg.Store, l.start
	l.mu.Unlock()
	if checker == nil {
		return false
	}
	s.mu.Lock()
	running := s.running[l]
	if s.running == nil {
		s.running = map[*Log]bool{}
	}
	s.running[l] = true
	s.mu.Unlock()
	if !running {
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

// retainChecked deletes the records that have passed their verification, as far as retention still requires it.
func (m *maintenance) retainChecked(now time.Time) {
	m.checks.mu.Lock()
	passed := m.checks.passed
	m.checks.passed = nil
	m.checks.mu.Unlock()
	var body []byte
	for _, c := range passed {
		start := m.newStart(c.l, now)
		if start = min(start, c.to); start > c.l.Ends().Local {
			body = m.moveStart(body, c.l, start)
		}
	}
	m.push(body)
}
