package clients

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxPrincipals limits the principals with totals of their own.
	maxPrincipals = 1000
	// otherPrincipals names the sum of the rest. It has no type, so it cannot be mistaken for a principal.
	otherPrincipals = "(other)"
)

// totals count a principal's traffic since the broker started. Unlike clients they never expire, because metrics must not decrease.
type totals struct{ bytesIn, bytesOut, throttledNanos atomic.Int64 }

type principalTotals struct {
	mu     sync.Mutex // no other lock is taken while it is held
	byName map[string]*totals
}

// principalTotals returns the totals of the client's principal. It looks them up on first use, so principals without traffic take no space.
func (c *Client) principalTotals() *totals {
	if t := c.totals.Load(); t != nil {
		return t
	}
	p, name := &c.table.principals, c.key.Principal
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byName[name] == nil && len(p.byName) >= maxPrincipals {
		name = otherPrincipals
	}
	if p.byName[name] == nil {
		p.byName[name] = &totals{}
	}
	c.totals.Store(p.byName[name])
	return p.byName[name]
}

// ReportPrincipals calls report with the totals of each principal that has had traffic or was throttled.
func (t *Table) ReportPrincipals(report func(principal string, bytesIn, bytesOut int64, throttled time.Duration)) {
	t.principals.mu.Lock()
	all := maps.Clone(t.principals.byName)
	t.principals.mu.Unlock()
	for name, sum := range all {
		report(name, sum.bytesIn.Load(), sum.bytesOut.Load(), time.Duration(sum.throttledNanos.Load()))
	}
}
