package courier

import "sync"

const (
	maxRequests = 8    // of one kind to one node that have no answer yet
	maxBatched  = 1000 // messages in one request
)

// outbox sends messages to other nodes. A message leaves at once while few requests to its node lack their answer. Else it goes with all
// others that have come until one is answered. So a thousand transactions that end at the same moment need a few requests, and peer never
// refuses one because too many are in flight.
type outbox[K comparable, M message[K]] struct {
	mu    sync.Mutex
	nodes map[int32]*outgoing[M]
}

// message is what an answer can be told of by its key. Two messages with the same key never are in one request.
type message[K comparable] interface{ key() K }

// outgoing is what goes to one node.
type outgoing[M any] struct {
	waiting  []M
	requests int // without an answer
}

// add returns at once. It has send called with the messages, perhaps in parts and together with others. send must return when the node has
// answered.
func (o *outbox[K, M]) add(node int32, messages []M, send func(node int32, messages []M)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	to := o.nodes[node]
	if to == nil {
		if o.nodes == nil {
			o.nodes = map[int32]*outgoing[M]{}
		}
		to = &outgoing[M]{}
		o.nodes[node] = to
	}
	to.waiting = append(to.waiting, messages...)
	if to.requests == maxRequests {
		return
	}
	to.requests++
	go func() {
		for next := o.take(to); len(next) > 0; next = o.take(to) {
			send(node, next)
		}
	}()
}

// take returns what the next request has. If that is nothing, there is one request less.
func (o *outbox[K, M]) take(to *outgoing[M]) []M {
	o.mu.Lock()
	defer o.mu.Unlock()
	var next, rest []M
	taken := make(map[K]struct{}, min(len(to.waiting), maxBatched))
	for i, m := range to.waiting {
		if len(next) == maxBatched {
			rest = append(rest, to.waiting[i:]...)
			break
		}
		if _, twice := taken[m.key()]; twice {
			rest = append(rest, m)
			continue
		}
		taken[m.key()] = struct{}{}
		next = append(next, m)
	}
	if to.waiting = rest; len(next) == 0 {
		to.requests--
	}
	return next
}
