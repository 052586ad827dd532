package fairshare

import (
	"sync"
	"time"

	"github.com/streambus/streambus/security"
)

// Ledger limits named state that lives in coordinators: groups, or transactional ids. A name is charged to the first principal that
// uses it on this broker.
//
// The ledger does not see state expire or move. It adds up estimates of what requests may have added, and measures the real state when
// they approach the limit. Only a measurement leads to a rejection. At the limit, new names and members are rejected, while existing ones
// keep working. A quarter above it, every request that can add state is rejected.
type Ledger struct {
	Limit int64 // per principal; see Quota
	// Measure returns the size in bytes of each name, or false if the coordinators are unavailable. It may block.
	Measure func() (map[string]int64, bool)

	measuring sync.Mutex // acquired before mu

	mu         sync.Mutex
	entries    map[string]*entry
	owners     map[security.Principal]*balance
	total      balance
	measuredAt time.Time
}

type entry struct {
	owner  *balance // nil if the name has not been used since the coordinator loaded it
	bytes  int64    // as last measured
	recent bool     // used since the measurement, so the coordinator may be about to create it
}

type balance struct {
	measured  int64
	estimated int64 // added since the measurement
	names     int
}

const (
	// newNameBytes is the estimate for a new group or transactional id.
	newNameBytes = 1024
	// remeasureInterval is how long a measurement justifies rejections.
	remeasureInterval = 2 * time.Second
	// refreshInterval is how long a measurement serves for monitoring.
	refreshInterval = 30 * time.Second
)

// outdated reports whether a new measurement is needed. That is the case when the estimates exceed the remaining
// budget, but at least an eighth of the limit so that measurements stay rare, or when an old measurement would cause a
// rejection.
func (b *balance) outdated(limit int64, age time.Duration) bool {
	return b.estimated > max(limit-b.measured, limit/8) || b.measured >= limit && age >= remeasureInterval
}

func (b *balance) allows(limit int64, isNew bool) bool {
	return b.measured < limit || !isNew && b.measured < limit+limit/4
}

// Growth describes a request that may add state.
type Growth struct {
	Principal security.Principal
	Name      string
	Bytes     int64 // an estimate
	NewMember bool
}

// Admit reports whether the request may proceed. It may wait for a measurement.
func (l *Ledger) Admit(now time.Time, g Growth) bool {
	if admitted, decided := l.decide(now, g, false); decided {
		return admitted
	}
	l.measuring.Lock()
	defer l.measuring.Unlock()
	admitted, decided := l.decide(now, g, false)
	if !decided {
		l.measure(now)
		admitted, _ = l.decide(now, g, true)
	}
	return admitted
}

func (l *Ledger) decide(now time.Time, g Growth, justMeasured bool) (admitted, decided bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[g.Name]
	owner := l.ownerOf(e, g.Principal)
	age := now.Sub(l.measuredAt)
	if !justMeasured && (owner.outdated(l.Limit, age) || l.total.outdated(totalLimit(l.Limit), age)) {
		return false, false
	}
	isNew := g.NewMember || e == nil
	if !owner.allows(l.Limit, isNew) || !l.total.allows(totalLimit(l.Limit), isNew) {
		return false, true
	}
	if e == nil {
		e = &entry{}
		l.entries[g.Name] = e
		g.Bytes += newNameBytes + int64(len(g.Name))
	}
	if e.owner == nil {
		e.owner = owner
		owner.estimated += e.bytes
	}
	e.recent = true
	owner.estimated += g.Bytes
	l.total.estimated += g.Bytes
	return true, true
}

func (l *Ledger) ownerOf(e *entry, caller security.Principal) *balance {
	if e != nil && e.owner != nil {
		return e.owner
	}
	l.init()
	if l.owners[caller] == nil {
		l.owners[caller] = &balance{}
	}
	return l.owners[caller]
}

func (l *Ledger) init() {
	if l.owners == nil {
		l.owners = map[security.Principal]*balance{}
		l.entries = map[string]*entry{}
	}
}

// Refresh measures the state, unless a measurement is recent or in progress.
func (l *Ledger) Refresh(now time.Time) {
	if !l.measuring.TryLock() {
		return
	}
	defer l.measuring.Unlock()
	if now.Sub(l.measuredAt) >= refreshInterval { // measuredAt changes only under both locks
		l.measure(now)
	}
}

// Usage returns the highest measured fraction of a limit: a principal's, or that of all together.
func (l *Ledger) Usage() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	var largest int64
	for _, b := range l.owners {
		largest = max(largest, b.measured)
	}
	return usage(largest, l.total.measured, l.Limit)
}

// measure replaces the estimates. If the coordinators are unavailable, the previous measurement stays in force.
func (l *Ledger) measure(now time.Time) {
	sizes, ok := l.Measure()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.init()
	l.measuredAt = now
	l.total = balance{}
	for _, b := range l.owners {
		*b = balance{}
	}
	for name := range sizes {
		e := l.entries[name]
		if e == nil {
			e = &entry{}
		}
		l.entries[name] = e // also replaces the key, so that the coordinator's string is the only copy
	}
	for name, e := range l.entries {
		if ok {
			e.bytes = sizes[name]
		}
		if e.bytes == 0 && !e.recent {
			delete(l.entries, name)
			continue
		}
		e.recent = false
		l.total.measured += e.bytes
		if e.owner != nil {
			e.owner.measured += e.bytes
			e.owner.names++
		}
	}
	for principal, b := range l.owners {
		if b.names == 0 {
			delete(l.owners, principal)
		}
	}
}
