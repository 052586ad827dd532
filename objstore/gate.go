package objstore

import (
	"context"
	"sync"
)

// gate bounds the requests in flight to one store. A store that is busy halves the bound, each success raises it by one. Reads go first: behind
// each waits a consumer, behind a write only time.
type gate struct {
	mu       sync.Mutex
	most     int
	limit    int // 1 to most
	inFlight int
	cuts     int // how often limit was halved
	waiting  [2][]chan struct{}
}

const (
	read = iota
	write
)

func newGate(most int) *gate { return &gate{most: most, limit: most} }

// enter waits for a place. It returns what leave needs to know.
func (g *gate) enter(ctx context.Context, kind int) (cuts int, err error) {
	g.mu.Lock()
	if g.inFlight < g.limit && len(g.waiting[read]) == 0 && (kind == read || len(g.waiting[write]) == 0) {
		g.inFlight++
		defer g.mu.Unlock()
		return g.cuts, nil
	}
	turn := make(chan struct{})
	g.waiting[kind] = append(g.waiting[kind], turn)
	g.mu.Unlock()
	select {
	case <-turn:
	case <-ctx.Done():
		if g.forget(kind, turn) {
			return 0, context.Cause(ctx)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cuts, nil
}

// forget removes one that waits no more, and returns false if it has just got a place.
func (g *gate) forget(kind int, turn chan struct{}) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, t := range g.waiting[kind] {
		if t == turn {
			g.waiting[kind] = append(g.waiting[kind][:i], g.waiting[kind][i+1:]...)
			return true
		}
	}
	return false
}

// leave gives the place back. Requests that were under way together and failed together halve the limit once.
func (g *gate) leave(cuts int, busy, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight--
	switch {
	case busy && cuts == g.cuts:
		g.limit, g.cuts = max(1, g.limit/2), g.cuts+1
	case ok:
		g.limit = min(g.most, g.limit+1)
	}
	for kind := read; kind <= write; kind++ {
		for g.inFlight < g.limit && len(g.waiting[kind]) > 0 {
			close(g.waiting[kind][0])
			g.waiting[kind] = g.waiting[kind][1:]
			g.inFlight++
		}
	}
}
