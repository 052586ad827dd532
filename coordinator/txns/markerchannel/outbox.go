package markerchannel

import "sync"

const (
	maxRequests = 8    // requests in flight per outbox and node
	maxBatched  = 1000 // messages per request
)

// outbox batches messages to other nodes. A message is sent immediately while fewer than maxRequests requests to its
// node are in flight. Otherwise it is queued, and the queued messages share the next request. A thousand transactions
// that end at the same moment thus need only a few requests, and never exceed package interbroker's limit on requests in
// flight.
type outbox[K comparable, M message[K]] struct {
	mu    sync.Mutex
	nodes map[int32]*nodeQueue[M]
}

// message is an entry in a request. Its key identifies its result in the response, so two messages with the same key
// are never put in one request.
type message[K comparable] interface{ key() K }

// nodeQueue holds the messages for one node.
type nodeQueue[M any] struct {
	waiting  []M
	requests int // in flight
}

// add queues messages for a node and returns immediately. send is called for them on another goroutine, possibly in
// several calls and together with other messages. send must block until its request has completed.
func (o *outbox[K, M]) add(node int32, messages []M, send func(node int32, messages []M)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	queue := o.nodes[node]
	if queue == nil {
		if o.nodes == nil {
			o.nodes = map[int32]*nodeQueue[M]{}
		}
		queue = &nodeQueue[M]{}
		o.nodes[node] = queue
	}
	queue.waiting = append(queue.waiting, messages...)
	if queue.requests == maxRequests {
		return
	}
	queue.requests++
	go func() {
		for next := o.nextBatch(queue); len(next) > 0; next = o.nextBatch(queue) {
			send(node, next)
		}
	}()
}

// nextBatch removes and returns the messages for the next request. If there are none, it releases the calling
// goroutine's request slot.
func (o *outbox[K, M]) nextBatch(queue *nodeQueue[M]) []M {
	o.mu.Lock()
	defer o.mu.Unlock()
	var next, remaining []M
	taken := make(map[K]struct{}, min(len(queue.waiting), maxBatched))
	for i, m := range queue.waiting {
		if len(next) == maxBatched {
			remaining = append(remaining, queue.waiting[i:]...)
			break
		}
		if _, duplicate := taken[m.key()]; duplicate {
			remaining = append(remaining, m)
			continue
		}
		taken[m.key()] = struct{}{}
		next = append(next, m)
	}
	if queue.waiting = remaining; len(next) == 0 {
		queue.requests--
	}
	return next
}
