package carrier

import "sync"

// memoryBytes is how much memory footers take.
const memoryBytes = 64 << 20

// memory keeps what was read last, up to a number of bytes.
type memory[T any] struct {
	maxSize int64

	mu     sync.Mutex
	values map[string]*remembered[T]
	bytes  int64
	tick   uint64
}

type remembered[T any] struct {
	value T
	bytes int64
	used  uint64
}

func (m *memory[T]) get(key string) (value T, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.values[key]
	if r == nil {
		return value, false
	}
	m.tick++
	r.used = m.tick
	return r.value, true
}

func (m *memory[T]) put(key string, value T, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[string]*remembered[T]{}
	}
	if old := m.values[key]; old != nil {
		m.bytes -= old.bytes
	}
	m.tick++
	m.values[key] = &remembered[T]{value, bytes, m.tick}
	for m.bytes += bytes; m.bytes > m.maxSize && len(m.values) > 1; {
		m.forgetOldest()
	}
}

func (m *memory[T]) forgetOldest() {
	oldest := ""
	for key, r := range m.values {
		if oldest == "" || r.used < m.values[oldest].used {
			oldest = key
		}
	}
	m.bytes -= m.values[oldest].bytes
	delete(m.values, oldest)
}
