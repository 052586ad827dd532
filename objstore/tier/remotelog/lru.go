package remotelog

import (
	"container/list"
	"sync"
)

const (
	// defaultIndexCacheBytes is the default of Options.IndexCacheBytes.
	defaultIndexCacheBytes = 64 << 20
	// footerEntryBytes is the memory of a cached footer beside its tables. The footer of a small object is smaller than that.
	footerEntryBytes = 512
)

// lruCache is an in-memory cache with a size limit in bytes. It evicts the least recently used values.
type lruCache[T any] struct {
	maxSize int64

	mu     sync.Mutex
	values map[string]*list.Element
	order  list.List // of *lruEntry[T], least recently used first
	bytes  int64
}

type lruEntry[T any] struct {
	key   string
	value T
	bytes int64
}

func (m *lruCache[T]) get(key string) (value T, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.values[key]
	if e == nil {
		return value, false
	}
	m.order.MoveToBack(e)
	return e.Value.(*lruEntry[T]).value, true
}

func (m *lruCache[T]) put(key string, value T, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[string]*list.Element{}
	}
	if old := m.values[key]; old != nil {
		m.remove(old)
	}
	m.values[key] = m.order.PushBack(&lruEntry[T]{key, value, bytes})
	m.bytes += bytes
	for m.bytes > m.maxSize && len(m.values) > 1 {
		m.remove(m.order.Front())
	}
}

func (m *lruCache[T]) remove(e *list.Element) {
	entry := m.order.Remove(e).(*lruEntry[T])
	m.bytes -= entry.bytes
	delete(m.values, entry.key)
}
