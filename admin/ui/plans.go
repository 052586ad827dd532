package ui

import (
	"crypto/rand"
	"slices"
	"sync"
)

// plans are the previews that have not run yet. Each runs once, even if its form is submitted again.
type plans struct {
	mu   sync.Mutex
	open []plan // oldest first
}

type plan struct{ id, user string }

// maxPlans limits the plans of all users. A further one replaces the oldest plan of the user who has the most.
const maxPlans = 1000

func (p *plans) new(user string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open) >= maxPlans {
		counts := map[string]int{}
		largest := 0
		for _, one := range p.open {
			counts[one.user]++
			largest = max(largest, counts[one.user])
		}
		i := slices.IndexFunc(p.open, func(one plan) bool { return counts[one.user] == largest })
		p.open = slices.Delete(p.open, i, i+1)
	}
	id := rand.Text()
	p.open = append(p.open, plan{id, user})
	return id
}

// use removes a plan, and reports whether it was open.
func (p *plans) use(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := len(p.open)
	p.open = slices.DeleteFunc(p.open, func(one plan) bool { return one.id == id })
	return len(p.open) < before
}
