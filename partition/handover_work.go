package partition

import "time"

// workShare is the part of a handover's time limit for which it waits for a WorkGate. The followers get the rest.
const workShare = 2

// WorkGate lets work finish that is costly to interrupt by a change of the leader. A planned change first closes the gate, and waits for a
// few seconds until it is empty. Producers are not held meanwhile.
type WorkGate struct {
	p *Partition
	// Partition.mu guards these.
	entered int
	closers int
}

// Enter registers work, or returns false if a handover is under way.
func (g *WorkGate) Enter() bool {
	g.p.mu.Lock()
	defer g.p.mu.Unlock()
	if g.closers > 0 || g.p.handover != nil {
		return false
	}
	g.entered++
	return true
}

// Leave ends the work of n calls of Enter.
func (g *WorkGate) Leave(n int) {
	g.p.mu.Lock()
	defer g.p.mu.Unlock()
	g.entered -= n
}

func (g *WorkGate) addClosers(n int) {
	g.p.mu.Lock()
	defer g.p.mu.Unlock()
	g.closers += n
}

// awaitsWork reports whether the handover should not hold the writes yet. Followers that lag need all the time for acknowledged records.
func (h *partitionHandover) awaitsWork(waited, limit time.Duration) bool {
	h.p.mu.Lock()
	defer h.p.mu.Unlock()
	return h.p.Work.entered > 0 && waited < limit/workShare && !h.slowDisk && !h.p.allFarBehind(h.Successors)
}
