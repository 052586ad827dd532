package quorum

import "sync"

// Limits on connections that have not completed their handshake. A queued connection costs only a descriptor and a goroutine. The limits
// per host keep one caller's stalled connections from delaying the other nodes.
const (
	maxHandshakes        = 128
	maxHandshakesPerHost = 16
	maxPending           = 2048 // running or queued; further connections wait to be accepted
	maxPendingPerHost    = 256  // further connections are closed
)

// handshakeLimiter shares the handshake slots among hosts.
type handshakeLimiter struct {
	slots   chan struct{}
	closing <-chan struct{}

	mu    sync.Mutex
	hosts map[string]*hostHandshakes
}

type hostHandshakes struct {
	slots   chan struct{}
	pending int
}

func newHandshakeLimiter(closing <-chan struct{}) *handshakeLimiter {
	return &handshakeLimiter{slots: make(chan struct{}, maxHandshakes), closing: closing, hosts: map[string]*hostHandshakes{}}
}

// run waits for a slot and calls handshake. It returns false instead if the host's queue is full or the listener closes.
func (l *handshakeLimiter) run(host string, handshake func()) bool {
	h := l.enqueue(host)
	if h == nil {
		return false
	}
	defer l.dequeue(host)
	for _, slots := range []chan struct{}{h.slots, l.slots} {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-l.closing:
			return false
		}
	}
	handshake()
	return true
}

func (l *handshakeLimiter) enqueue(host string) *hostHandshakes {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.hosts[host]
	if h == nil {
		h = &hostHandshakes{slots: make(chan struct{}, maxHandshakesPerHost)}
		l.hosts[host] = h
	}
	if h.pending == maxPendingPerHost {
		return nil
	}
	h.pending++
	return h
}

func (l *handshakeLimiter) dequeue(host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.hosts[host]
	h.pending--
	if h.pending == 0 {
		delete(l.hosts, host)
	}
}
