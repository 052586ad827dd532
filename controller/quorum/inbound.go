package quorum

import (
	"maps"
	"slices"
	"sync"
)

// maxInboundConns limits the connections from other nodes, excluding Raft's: a voter has one per broker, the leader two.
const maxInboundConns = 8192

// inboundConns is the set of open connections from other nodes, excluding Raft's.
type inboundConns struct {
	mu     sync.Mutex
	conns  map[*inboundConn]bool
	closed bool
}

// add returns false if there are too many connections, or after close.
func (i *inboundConns) add(c *inboundConn) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.conns) >= maxInboundConns || i.closed {
		return false
	}
	i.conns[c] = true
	return true
}

func (i *inboundConns) remove(c *inboundConn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.conns, c)
}

func (i *inboundConns) list() []*inboundConn {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Collect(maps.Keys(i.conns))
}

func (i *inboundConns) close() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.closed = true
	for c := range i.conns {
		_ = c.conn.Close()
	}
}
