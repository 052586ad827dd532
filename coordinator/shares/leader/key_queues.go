package leader

import (
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/extension/keyqueues"
)

// KeyQueues is LookAhead in the form that clients and other nodes get.
func (l *Leader) KeyQueues(k shares.Key, limit int) keyqueues.LookAhead {
	a, loaded := l.LookAhead(k, limit)
	out := keyqueues.LookAhead{State: keyqueues.Open}
	switch {
	case !loaded:
		out.State = keyqueues.Unknown
	case a.Barrier: // first, because a higher limit would not help
		out.State = keyqueues.Barrier
	case a.Full:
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
