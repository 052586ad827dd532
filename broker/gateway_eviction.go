package broker

import (
	"errors"
	"sync"
	"time"
)

// evictionInterval is the minimum time between two evictions. In between, clients that can reach no other node can use
// whatever this one still serves.
const evictionInterval = 5 * time.Second

var errIsolatedGateway = errors.New("the node is cut off from the cluster, so the gateway's client must reconnect to another one")

// gatewayEviction closes the gateway connections of an isolated node.
//
// Such a client knows only one virtual broker, so no response can send it elsewhere. Nor would its requests fail: the node's metadata no
// longer changes, and they would wait for silent leaders. A load balancer routes new connections by the readiness check, but keeps
// existing ones. The eviction is repeated, because clients may reconnect before the load balancer has noticed.
type gatewayEviction struct {
	node readinessCheck

	mu      sync.Mutex
	running bool
	next    time.Time
}

// readinessCheck is implemented by node/internal/monitor. InCluster returns within a bounded time.
type readinessCheck interface{ InCluster() error }

// newGatewayEviction returns nil if the monitor cannot check the node's readiness.
func newGatewayEviction(monitor healthMonitor) *gatewayEviction {
	if node, ok := monitor.(readinessCheck); ok {
		return &gatewayEviction{node: node}
	}
	return nil
}

// check is called by the sweeper, and does not block. e may be nil.
func (e *gatewayEviction) check(s *Server, now time.Time) {
	if e == nil || !s.partitions.LeaseExpired() {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.running || now.Before(e.next) {
		return
	}
	e.running = true
	go func() { // ends with the readiness check, which is bounded
		evicted := e.evict(s)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.running = false
		if evicted {
			e.next = s.env.Clock.Now().Add(evictionInterval)
		}
	}()
}

func (e *gatewayEviction) evict(s *Server) bool {
	var clients []*conn
	s.mu.Lock()
	for c := range s.conns {
		if c.options.Gateway != nil {
			clients = append(clients, c)
		}
	}
	s.mu.Unlock()
	if len(clients) == 0 || e.node.InCluster() == nil {
		return false
	}
	for _, c := range clients {
		c.close(errIsolatedGateway)
	}
	return true
}
