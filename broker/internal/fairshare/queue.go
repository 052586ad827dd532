package fairshare

import "container/list"

type waiter struct {
	Lease
	size    int64
	granted chan struct{}
	element *list.Element // in its principal's waiters; nil once it has left the queue
}

func (w *waiter) missing() int64 { return w.size - w.bytes }

// candidates is how many principals are compared for a grant. Among more, they take turns.
const candidates = 8

// queue holds each principal's waiters in order of arrival. Partial requests are taken alternately from both ends: if a network fault
// has stalled a thousand clients, a new one need not wait until each of them has been granted memory and timed out.
type queue struct {
	principals map[*Holder]*principalQueue // only those with waiters
	turns      list.List                   // of *principalQueue; the one served last is at the back, and loses a tie
	newestNext bool
}

type principalQueue struct {
	holder  *Holder
	waiters list.List // of *waiter
	turn    *list.Element
}

func (q *queue) push(w *waiter) {
	p := q.principals[w.holder]
	if p == nil {
		if q.principals == nil {
			q.principals = map[*Holder]*principalQueue{}
		}
		p = &principalQueue{holder: w.holder}
		p.turn = q.turns.PushBack(p)
		q.principals[w.holder] = p
	}
	w.element = p.waiters.PushBack(w)
}

// remove reports whether w was waiting.
func (q *queue) remove(w *waiter) bool {
	if w.element == nil {
		return false
	}
	p := q.principals[w.holder]
	p.waiters.Remove(w.element)
	w.element = nil
	if p.waiters.Len() == 0 {
		q.turns.Remove(p.turn)
		delete(q.principals, w.holder)
	}
	return true
}

// served ends the turn of w's principal.
func (q *queue) served(w *waiter) {
	q.newestNext = w.partial && !q.newestNext
	q.turns.MoveToBack(q.principals[w.holder].turn)
}

// next returns the waiter to serve, or nil.
func (q *queue) next() *waiter {
	var best *principalQueue
	for e, n := q.turns.Front(), 0; e != nil && n < candidates; e, n = e.Next(), n+1 {
		if p := e.Value.(*principalQueue); best == nil || p.holder.Bytes() < best.holder.Bytes() {
			best = p
		}
	}
	switch {
	case best == nil:
		return nil
	case q.newestNext:
		return best.waiters.Back().Value.(*waiter)
	}
	return best.waiters.Front().Value.(*waiter)
}
