package carrier

import "sync"

// defaultIndexCacheBytes is the default of Options.IndexCacheBytes.
const defaultIndexCacheBytes = 64 << 20

// lruCache is an in-memory cache with a size limit in bytes. It evicts the least recently used values.
type lruCache[T any] struct {
	maxSize int64

	mu     sync.Mutex
	values map[string]*lruEntry[T]
	bytes  int64
	tick   uint64
}

type lruEntry[T any] struct {
	value T
	bytes int64
	used  uint64
}

func (m *lruCache[T]) get(key string) (value T, ok bool) {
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

func (m *lruCache[T]) put(key string, value T, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[string]*lruEntry[T]{}
	}
	if old := m.values[key]; old != nil {
		m.bytes -= old.bytes
	}
	m.tick++
	m.values[key] = &lruEntry[T]{value, bytes, m.tick}
	for m.bytes += bytes; m.bytes > m.maxSize && len(m.values) > 1; {
		m.evictOldest()
	}
}

func (m *lruCache[T]) evictOldest() {
	oldest := ""
	for key, r := range m.values {
		if oldest == "" || r.used < m.values[oldest].used {
			oldest = key
		}
	}
	m.bytes -= m.values[oldest].bytes
	delete(m.values, oldest)
}
