package partition

import (
	"container/heap"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// deadlines times out the waiting appends of all partitions with one timer. The heap has one entry for each partition
// with waiting appends, which holds the partition's earliest deadline at the time of insertion. So with the usual
// timeout of 30 s, a busy partition costs one entry every 30 s, and an idle one costs none.
type deadlines struct {
	clock   env.Clock
	elapsed func() time.Duration // monotonic, and never 0

	mu     sync.Mutex // acquired under Partition.mu; no other lock is acquired under it
	heap   deadlineHeap
	timer  env.Timer
	armed  time.Duration // when the timer fires; 0 if it is not set
	closed bool
}

type deadline struct {
	at time.Duration
	p  *Partition
}

// add schedules a call of p.expireOverdue at the given time.
func (d *deadlines) add(p *Partition, at time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}
	heap.Push(&d.heap, deadline{at, p})
	d.arm()
}

// arm sets the timer to the earliest deadline. d.mu is held.
func (d *deadlines) arm() {
	if len(d.heap) == 0 || (d.armed != 0 && d.armed <= d.heap[0].at) {
		return
	}
	d.armed = d.heap[0].at
	wait := max(d.armed-d.elapsed(), 0)
	if d.timer == nil {
		d.timer = d.clock.AfterFunc(wait, d.run)
	} else {
		d.timer.Reset(wait)
	}
}

// run is the timer's callback. It fails the appends that have timed out.
func (d *deadlines) run() {
	now := d.elapsed()
	var due []deadline
	d.mu.Lock()
	d.armed = 0
	for len(d.heap) > 0 && d.heap[0].at <= now {
		due = append(due, heap.Pop(&d.heap).(deadline))
	}
	if !d.closed {
		d.arm()
	}
	d.mu.Unlock()
	for _, e := range due {
		e.p.expireOverdue(e.at, now)
	}
}

func (d *deadlines) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed, d.heap = true, nil
	if d.timer != nil {
		d.timer.Stop()
	}
}

// watchDeadline ensures that expireOverdue is called for p no later than the given time. p.mu is held.
func (p *Partition) watchDeadline(at time.Duration) {
	if p.nextDeadline != 0 && p.nextDeadline <= at {
		return
	}
	p.nextDeadline = at
	p.manager.deadlines.add(p, at)
}

// expireOverdue fails the appends that have timed out. at is the time of the heap entry. If it differs from
// p.nextDeadline, an earlier entry has superseded this one, and expireOverdue does nothing.
func (p *Partition) expireOverdue(at, now time.Duration) {
	p.mu.Lock()
	if p.nextDeadline != at {
		p.mu.Unlock()
		return
	}
	p.nextDeadline = 0
	handingOver := p.handover != nil && p.unavailable == nil
	expired, next := p.expire(now)
	if next != 0 {
		p.watchDeadline(next)
	}
	handoverExpired := handingOver && p.handover == nil
	if p.isrState != nil && p.unavailable == nil {
		p.isrState.endRelianceIfIdle(now)
	}
	p.mu.Unlock()
	expired.completeAll()
	if handoverExpired {
		p.manager.reportRetry("leader_handover", errHandoverExpired, p.logAttrs()...)
	}
}

// deadlineHeap implements heap.Interface, ordered by time.
type deadlineHeap []deadline

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h deadlineHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *deadlineHeap) Push(x any)        { *h = append(*h, x.(deadline)) }
func (h *deadlineHeap) Pop() any {
	old := *h
	last := len(old) - 1
	e := old[last]
	old[last] = deadline{}
	*h = old[:last]
	return e
}
