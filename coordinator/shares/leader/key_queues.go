package leader

import (
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/extension/keyqueues"
)

// KeyQueues describes the keys of an ordered share partition, with up to limit queues. Its state is unknown if no member has a session with
// this leader.
func (l *Leader) KeyQueues(k shares.Key, limit int) keyqueues.LookAhead {
	var a delivery.LookAhead
	o, sp := l.Options(k.Group), l.find(k)
	if sp == nil || !l.inspectLoaded(k, &o, func(d *delivery.Delivery) { a = d.LookAhead(l.Clock.Now(), limit) }) {
		return keyqueues.LookAhead{State: keyqueues.Unknown}
	}
	out := keyqueues.LookAhead{State: keyqueues.Open}
	switch {
	case (!a.Full && !a.Barrier) || sp.part.Available(a.Next, o.ReadCommitted) == 0: // no records are withheld
	case a.Barrier: // first, because a higher limit would not help
		out.State = keyqueues.Barrier
	default:
		out.State = keyqueues.Full
	}
	for _, q := range a.Queues {
		queue := keyqueues.Queue{Offset: int64(q.Offset), Blocked: q.Blocked, Deliveries: q.Count, State: string(q.State), Member: q.Member}
		if !q.Until.IsZero() {
			queue.Until = q.Until.UnixMilli()
		}
		out.Queues = append(out.Queues, queue)
	}
	return out
}
