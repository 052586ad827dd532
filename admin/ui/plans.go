package ui

import (
	"crypto/rand"
	"sync"
)

// plans are those that were shown and not carried out yet. One that is sent twice, because a page was loaded again, is carried out once.
type plans struct {
	mu   sync.Mutex
	open map[string]bool
}

// maxPlans is how many may wait. When there are more, the others have to be made again.
const maxPlans = 1000

func (p *plans) new() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open) >= maxPlans || p.open == nil {
		p.open = map[string]bool{}
	}
	id := rand.Text()
	p.open[id] = true
	return id
}

// use tells whether a plan may be carried out, which it may be once.
func (p *plans) use(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	known := p.open[id]
	delete(p.open, id)
	return known
}
