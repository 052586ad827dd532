package link

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// commitOrder places a request that copies offsets among those of its sender, so that a late one cannot rewind the offsets of its
// successor. Sequence starts again with the sender's process, but request.Index has then increased, because its broker has registered.
type commitOrder struct {
	Node     int32  `json:"node"`
	Sequence uint64 `json:"sequence"`
}

// commitOrders numbers the requests that this node sends, and remembers the latest that it has received from each node for each link.
type commitOrders struct {
	sent atomic.Uint64

	mu     sync.Mutex
	latest map[commitSender]commitPosition
}

type commitSender struct {
	link string
	node int32
}

type commitPosition struct{ index, sequence uint64 }

// admit reports whether a request follows all that its sender has sent here before. One without an order always does.
func (o *commitOrders) admit(r *request) bool {
	if r.Order == nil {
		return true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	sender := commitSender{r.Name, r.Order.Node}
	last := o.latest[sender]
	if cmp.Or(cmp.Compare(r.Index, last.index), cmp.Compare(r.Order.Sequence, last.sequence)) <= 0 {
		return false
	}
	if o.latest == nil {
		o.latest = map[commitSender]commitPosition{}
	}
	o.latest[sender] = commitPosition{r.Index, r.Order.Sequence}
	return true
}
