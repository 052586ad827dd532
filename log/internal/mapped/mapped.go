// Package mapped maps recent buffered WAL files read-only, so that one vectored write can send the interleaved batches of a fetch
// response from the page cache. Only the kernel reads the mappings (see env.View), so an I/O error or a truncated file makes a system
// call fail and raises no signal. Files are mapped on demand, and unmapped when they have been idle for a while.
package mapped

import (
	"sync"

	"github.com/streambus/streambus/internal/system/env"
)

// maxIdleSweeps is how many calls of Sweep an unused mapping survives.
const maxIdleSweeps = 5

// Files is a limited set of mappings, by file number.
type Files struct {
	fileBytes int64

	mu       sync.Mutex
	capacity int
	byID     map[uint32]*mapping
}

type mapping struct {
	files *Files
	bytes []byte
	pins  int // includes one while it is in the set
	idle  int // sweeps since its last use
}

// New returns a set that maps the first fileBytes of at most capacity files.
func New(capacity int, fileBytes int64) *Files {
	return &Files{fileBytes: fileBytes, capacity: capacity, byID: map[uint32]*mapping{}}
}

// View returns the mapping of a file, which may extend beyond its end. It returns false if the set is full or pos cannot be mapped.
func (s *Files) View(id uint32, f env.File, pos int64) (env.View, bool) {
	if pos >= s.fileBytes {
		return env.View{}, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.byID[id]
	if m == nil {
		if len(s.byID) >= s.capacity {
			return env.View{}, false
		}
		bytes, err := env.MapFile(f, int(s.fileBytes))
		if err != nil {
			return env.View{}, false
		}
		m = &mapping{files: s, bytes: bytes, pins: 1}
		s.byID[id] = m
	}
	m.pins++
	m.idle = 0
	return env.View{Bytes: m.bytes, Pin: m}, true
}

// Unpin implements env.Pin.
func (m *mapping) Unpin() {
	m.files.mu.Lock()
	m.pins--
	last := m.pins == 0
	m.files.mu.Unlock()
	if last {
		env.Unmap(m.bytes)
	}
}

// Remove unmaps a file once it has no pins.
func (s *Files) Remove(id uint32) { s.removeIf(func(of uint32, _ *mapping) bool { return of == id }) }

// Sweep unmaps idle files. Call it about once a second.
func (s *Files) Sweep() {
	s.removeIf(func(_ uint32, m *mapping) bool {
		m.idle++
		return m.idle > maxIdleSweeps
	})
}

// Close unmaps all files, and maps no more.
func (s *Files) Close() {
	s.mu.Lock()
	s.capacity = 0
	s.mu.Unlock()
	s.removeIf(func(uint32, *mapping) bool { return true })
}

func (s *Files) removeIf(matches func(uint32, *mapping) bool) {
	var removed []*mapping
	s.mu.Lock()
	for id, m := range s.byID {
		if matches(id, m) {
			delete(s.byID, id)
			removed = append(removed, m)
		}
	}
	s.mu.Unlock()
	for _, m := range removed {
		m.Unpin()
	}
}
