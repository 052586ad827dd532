package store

import (
	"sync"
	"time"

	"github.com/streambus/streambus/admin/registry/internal/state"
)

// slowCheck is how long a check runs before its last result counts as incomplete.
const slowCheck = 5 * time.Second

// schemaCheck is the state of the background check of the stored schemas.
type schemaCheck struct {
	mu      sync.Mutex
	invalid []state.Invalid
	started time.Time // zero between checks
}

// checkSchemas parses each stored schema once, so that invalid ones are reported before a client needs them.
func (s *Store) checkSchemas() {
	var checked *state.Image
	for s.sleep(s.ctx, pollInterval) {
		image := s.Cached()
		if image == checked {
			continue
		}
		s.check.mu.Lock()
		s.check.started = s.o.Clock.Now()
		s.check.mu.Unlock()
		if image.CheckSchemas(s.ctx) != nil {
			return
		}
		checked = image
		invalid := image.InvalidVersions()
		s.check.mu.Lock()
		s.check.invalid = invalid[:min(len(invalid), state.MaxListedInvalid)]
		s.check.started = time.Time{}
		s.check.mu.Unlock()
	}
}

// InvalidVersions returns the first findings of the background check. complete is false while it has a backlog.
func (s *Store) InvalidVersions() (list []state.Invalid, complete bool) {
	s.check.mu.Lock()
	defer s.check.mu.Unlock()
	return s.check.invalid, s.check.started.IsZero() || s.o.Clock.Now().Sub(s.check.started) < slowCheck
}
