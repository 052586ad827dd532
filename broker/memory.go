package broker

import (
	"slices"
	"sync"
	"sync/atomic"
)

// memoryPools are a server's shares of the node's memory budget.
type memoryPools struct {
	requests  memory
	gateway   memory // requests to gateway listeners wait for forwarded requests, so sharing a pool could deadlock
	responses responseMemory
}

// memory limits the bytes of all requests that are being read or handled (queued.max.request.bytes). A new frame waits until there is
// room. If frames that have been read in part all needed more room, they would wait for each other for ever. So one connection at a
// time may exceed the limit to finish its frame (the overdraft), and the excess is one frame at most.
type memory struct {
	limit   int64
	used    atomic.Int64
	waiters atomic.Int32 // len(growing) + len(fresh)
	// priority is a reserve for small requests other than Produce, so that heartbeats and replica fetches do not queue behind producers.
	// It may be nil.
	priority *memory

	mu        sync.Mutex
	overdraft *conn // may exceed the limit
	growing   []*memoryWaiter
	fresh     []*memoryWaiter
}

type memoryWaiter struct {
	n       int64
	conn    *conn
	granted chan struct{}
}

// acquire counts n more bytes as used, and waits until they fit. growing says that they are for a frame that has some memory already. It
// returns false if the connection was closed meanwhile.
func (m *memory) acquire(c *conn, n int64, growing bool) bool {
	if m.waiters.Load() == 0 {
		if used := m.used.Add(n); used <= m.limit || used == n {
			return true
		}
		m.used.Add(-n)
	}
	w := &memoryWaiter{n: n, conn: c, granted: make(chan struct{})}
	m.mu.Lock()
	if growing {
		m.growing = append(m.growing, w)
	} else {
		m.fresh = append(m.fresh, w)
	}
	m.grant()
	m.mu.Unlock()
	select {
	case <-w.granted:
		return true
	case <-c.ctx.Done():
		m.abandon(w)
		return false
	}
}

// tryAcquire counts n more bytes as used if they fit at once.
func (m *memory) tryAcquire(n int64) bool {
	if m.used.Add(n) <= m.limit {
		return true
	}
	m.release(n)
	return false
}

// abandon removes a waiter whose connection was closed. If its bytes were granted in the meantime, it returns them.
func (m *memory) abandon(w *memoryWaiter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	same := func(x *memoryWaiter) bool { return x == w }
	before := len(m.growing) + len(m.fresh)
	m.growing = slices.DeleteFunc(m.growing, same)
	m.fresh = slices.DeleteFunc(m.fresh, same)
	if len(m.growing)+len(m.fresh) == before {
		m.used.Add(-w.n)
	}
	m.grant()
}

func (m *memory) release(n int64) {
	m.used.Add(-n)
	if m.waiters.Load() > 0 {
		m.mu.Lock()
		m.grant()
		m.mu.Unlock()
	}
}

// endOverdraft is called when the connection that may exceed the limit has read its frame, or was closed.
func (m *memory) endOverdraft(c *conn) {
	m.mu.Lock()
	if m.overdraft == c {
		m.overdraft = nil
		c.overdraft.Store(false)
		m.grant()
	}
	m.mu.Unlock()
}

// grant grants memory to the waiters that fit, in the order of their arrival. Frames that have begun come before new ones. The caller holds
// mu.
func (m *memory) grant() {
	// waiters must be stored before used is read. A release that still reads 0 waiters, and so does not call grant, has reduced used
	// before, and the checks below see that.
	m.waiters.Store(int32(len(m.growing) + len(m.fresh)))
	m.growing = slices.DeleteFunc(m.growing, func(w *memoryWaiter) bool {
		if !m.fits(w) {
			if m.overdraft != nil && m.overdraft != w.conn {
				return false
			}
			m.overdraft = w.conn
			w.conn.overdraft.Store(true)
		}
		m.give(w)
		return true
	})
	n := 0
	for len(m.growing) == 0 && n < len(m.fresh) && m.fits(m.fresh[n]) {
		m.give(m.fresh[n])
		n++
	}
	m.fresh = slices.Delete(m.fresh, 0, n)
	m.waiters.Store(int32(len(m.growing) + len(m.fresh)))
}

func (m *memory) fits(w *memoryWaiter) bool {
	used := m.used.Load()
	return used+w.n <= m.limit || used == 0
}

func (m *memory) give(w *memoryWaiter) {
	m.used.Add(w.n)
	close(w.granted)
}
