package remotelog

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

const (
	// recheckInterval is how often a Lead checks whether an unreadable object has been put back. The check of a corrupt
	// object may download all of it.
	recheckInterval = 30 * time.Second
	// maxUnreadable limits the ranges that a Lead remembers. A further one is found again by the next read.
	maxUnreadable = 1000
)

// offsetRange is the offsets [first, next) of an object or a page.
type offsetRange struct{ first, next kafkaproto.Offset }

// unreadableRanges are the ranges whose object or page a read has found missing, corrupt or rejected. They make Stock report the
// log as unavailable, but unlike Lead.Err they stop neither uploads nor reads of other objects.
//
// A range stays until it passes a check or its records are deleted. It must not expire with the failed read: the records
// are still missing after the consumer has given up.
type unreadableRanges struct {
	mu        sync.Mutex
	ranges    map[kafkaproto.Offset]kafkaproto.Offset // first to next
	checking  bool
	lastCheck time.Time
}

// readFailed reports the error of a download for a reader, and remembers the range unless the error is an outage.
func (l *Lead) readFailed(r offsetRange, err error) {
	if l.ctx.Err() != nil {
		return
	}
	if l.c.isLost(l.ctx, l.id, err) {
		l.loads.unreadable.add(r, l.c.o.Env.Clock.Now())
		err = fmt.Errorf("tiered object is missing or corrupt: %w", err)
	}
	if f := l.c.o.Events.Failed; f != nil {
		f(l.src.Log().ID(), "read", fmt.Errorf("offsets %d to %d: %w", r.first, r.next-1, err))
	}
}

// reportUnreadable adds a range to the log's Lead, if this node has one.
func (c *Carrier) reportUnreadable(id kafkaproto.TopicPartition, r offsetRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range c.leads {
		if l.id == id {
			l.loads.unreadable.add(r, c.o.Env.Clock.Now())
		}
	}
}

func (u *unreadableRanges) add(r offsetRange, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.ranges) == 0 {
		u.ranges = map[kafkaproto.Offset]kafkaproto.Offset{}
		u.lastCheck = now
	}
	if len(u.ranges) < maxUnreadable {
		u.ranges[r.first] = r.next
	}
}

func (u *unreadableRanges) empty() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.ranges) == 0
}

// recheckUnreadable forgets the ranges below the log start offset. If a check is due, it verifies the others in the
// background, in offset order up to the first that still fails.
func (l *Lead) recheckUnreadable(view *tier.Manifest, start kafkaproto.Offset) {
	u := &l.loads.unreadable
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.ranges, func(_, next kafkaproto.Offset) bool { return next <= start })
	if len(u.ranges) == 0 || u.checking || l.c.o.Env.Clock.Now().Sub(u.lastCheck) < recheckInterval {
		return
	}
	u.checking = true
	firsts := slices.Sorted(maps.Keys(u.ranges))
	l.c.listers.run(func() {
		passed := 0
		for passed < len(firsts) && l.readable(view, max(firsts[passed], start)) {
			passed++
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		for _, first := range firsts[:passed] {
			delete(u.ranges, first)
		}
		u.checking = false
		u.lastCheck = l.c.o.Env.Clock.Now()
	})
}

// readable reports whether the object at an offset passes verification, or the manifest no longer has one.
func (l *Lead) readable(view *tier.Manifest, at kafkaproto.Offset) bool {
	o, err := l.c.object(l.ctx, l.id, view, at)
	if o != nil && err == nil {
		_, err = l.c.checkObject(l.id, o, true)
	}
	return err == nil
}
