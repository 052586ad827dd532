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
	// ReadAt is the sender's metadata index before it read the offsets. A switchover changes the metadata before it copies the final
	// offsets, so that those which were read earlier cannot overwrite them. Release 0.6.0 sends 0.
	ReadAt uint64 `json:"read_at,omitempty"`
}

// commitOrders numbers the requests that this node sends, and remembers the latest that it has received from each node for each link.
type commitOrders struct {
	sent atomic.Uint64

	mu     sync.Mutex
	latest map[commitSender]commitPosition
	final  map[string]uint64 // by link: request.Index of the last switchover
}

type commitSender struct {
	link string
	node int32
}

type commitPosition struct{ index, sequence uint64 }

// admit reports whether a request follows all that its sender and any switchover have sent here before. One without an order always does.
func (o *commitOrders) admit(r *request) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.latest == nil {
		o.latest = map[commitSender]commitPosition{}
		o.final = map[string]uint64{}
	}
	if r.Order == nil {
		o.final[r.Name] = max(o.final[r.Name], r.Index)
		return true
	}
	if cmp.Or(r.Order.ReadAt, r.Index) < o.final[r.Name] {
		return false
	}
	sender := commitSender{r.Name, r.Order.Node}
	last := o.latest[sender]
	if cmp.Or(cmp.Compare(r.Index, last.index), cmp.Compare(r.Order.Sequence, last.sequence)) <= 0 {
		return false
	}
	o.latest[sender] = commitPosition{r.Index, r.Order.Sequence}
	return true
}
