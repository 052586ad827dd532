package shard

import (
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

// Defaults and bounds of Options.
const (
	defaultCommitTimeout = 5 * time.Second
	defaultLoadBytes     = 5 << 20
	defaultQueueLimit    = 100_000
)

// Host holds the shards of one topic that this node leads.
type Host struct {
	o     Options
	log   *slog.Logger
	loads chan struct{} // a load takes a place in here; there are as many as processors
	view  atomic.Pointer[view]
	// published is what Publish was last called with.
	published atomic.Pointer[any]

	applying sync.Mutex     // one Apply or Close at a time
	closed   bool           // guarded by applying
	shards   sync.WaitGroup // that have not finished
}

// view is the topic as this node knows it at one moment. It is immutable.
type view struct {
	topic  kafkaproto.TopicID
	count  int32    // partitions of the topic; 0: it does not exist
	shards []*shard // by partition; nil where this node does not lead
}

// NewHost makes a Host without shards: Apply brings them.
func NewHost(o Options) *Host {
	if o.CommitTimeout <= 0 {
		o.CommitTimeout = defaultCommitTimeout
	}
	if o.LoadBytes <= 0 {
		o.LoadBytes = defaultLoadBytes
	}
	if o.QueueLimit <= 0 {
		o.QueueLimit = defaultQueueLimit
	}
	h := &Host{o: o, log: o.Logger, loads: make(chan struct{}, runtime.GOMAXPROCS(0))}
	if h.log == nil {
		h.log = slog.New(slog.DiscardHandler)
	}
	h.view.Store(&view{})
	return h
}

// Submit gives an input to the shard of a partition. done is called once, from any goroutine, perhaps before Submit returns. It must
// neither block nor submit anything, because the goroutine may be the storage engine's. An input that the machine never answers is
// answered when the shard ends.
//
// Errors beside the machine's own: NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS, and COORDINATOR_NOT_AVAILABLE if the topic is missing,
// too many inputs wait, or the records were not replicated in time.
func (h *Host) Submit(partition int32, input any, done func(value any, err error)) {
	s, err := h.shard(partition)
	if err != nil {
		done(nil, err)
		return
	}
	s.submit(queued{input: input, done: done})
}

// SubmitContinued is Submit for somebody who only goes on with an append that the records of the input precede (Partition.Precedes): the
// answer comes as soon as they are written.
func (h *Host) SubmitContinued(partition int32, input any, done func(value any, err error)) {
	s, err := h.shard(partition)
	if err != nil {
		done(nil, err)
		return
	}
	s.submit(queued{input: input, done: done, continued: true})
}

// SubmitInTransaction is Submit for an input whose records are to be part of a producer's transaction (Result.Producer). First the
// partition finds out whether that transaction is open and has this partition. Another error than those of Submit is the one for the
// producer.
func (h *Host) SubmitInTransaction(partition int32, txn partition.VerifyRequest, input any, done func(value any, err error)) {
	s, err := h.shard(partition)
	if err == nil {
		err = s.enter(txn, input, done)
	}
	if err != nil {
		done(nil, err)
	}
}

// AppendMarker ends a producer's transaction in a partition. The marker goes through the shard's queue like an input, so that it is
// behind everything in the log that was decided before it. done is as for Submit, and is called when the marker is committed.
func (h *Host) AppendMarker(partition int32, m partition.Marker, done func(error)) {
	s, err := h.shard(partition)
	if err != nil {
		done(err)
		return
	}
	s.submit(queued{marker: &m, done: func(_ any, err error) { done(err) }})
}

// Tell gives an input that is not answered to every shard on this node. A shard that is being loaded gets it afterwards. Tell never runs
// a machine inline, so that a watcher of the metadata may call it.
func (h *Host) Tell(input any) {
	for _, s := range h.view.Load().shards {
		if s != nil {
			s.queueUnanswered(input)
		}
	}
}

// Publish gives a value to all machines as an input that is not answered: what the cluster is like now. Only the newest one counts. A
// machine gets it before its next input, and one that is being loaded gets it before Loaded. Nothing runs because of it, so Publish costs
// nothing, however many machines there are.
func (h *Host) Publish(value any) { h.published.Store(&value) }

// Each gives an input to every shard on this node and collects the answers, in the order of partitions. While a shard is being loaded
// the answer is COORDINATOR_LOAD_IN_PROGRESS. A shard that ends meanwhile is left out. Without the topic there are no answers. done is as
// for Submit.
func (h *Host) Each(input any, done func(values []any, err error)) {
	c := &collection{done: done}
	for _, s := range h.view.Load().shards {
		if s != nil {
			c.shards = append(c.shards, s)
		}
	}
	if len(c.shards) == 0 {
		done(nil, nil)
		return
	}
	c.answers, c.left = make([]any, len(c.shards)), len(c.shards)
	for i, s := range c.shards {
		s.submit(queued{input: input, done: func(value any, err error) { c.add(i, value, err) }})
	}
}

// collection gathers the answers to Each.
type collection struct {
	shards []*shard
	done   func([]any, error)

	mu      sync.Mutex
	answers []any
	left    int
	err     error
}

func (c *collection) add(i int, value any, err error) {
	c.mu.Lock()
	switch {
	case err == nil:
		c.answers[i] = value
	case errors.Is(err, kafkaproto.ErrNotCoordinator): // another node coordinates it from now on
	case c.err == nil:
		c.err = err
	}
	c.left--
	last := c.left == 0
	c.mu.Unlock()
	if !last {
		return
	}
	if c.err != nil {
		c.done(nil, c.err)
		return
	}
	values := c.answers[:0]
	for _, v := range c.answers {
		if v != nil {
			values = append(values, v)
		}
	}
	c.done(values, nil)
}

// Partitions is how many partitions the topic has; not ok while it does not exist.
func (h *Host) Partitions() (n int32, ok bool) {
	v := h.view.Load()
	return v.count, v.count > 0
}

// shard finds the shard of a partition, or returns why this node can't ask it.
func (h *Host) shard(partition int32) (*shard, error) {
	v := h.view.Load()
	switch {
	case v.count == 0 || partition < 0 || partition >= v.count:
		return nil, kafkaproto.ErrCoordinatorNotAvailable
	case v.shards[partition] == nil:
		return nil, kafkaproto.ErrNotCoordinator
	case !h.confirmed(v.shards[partition].id):
		return nil, kafkaproto.ErrNotCoordinator
	}
	return v.shards[partition], nil
}

// confirmed reports whether this node may act as the leader of a partition. The lease saves the lookup.
func (h *Host) confirmed(id kafkaproto.TopicPartition) bool {
	return h.o.Lease == nil || h.o.Env.Clock.Now().Before(h.o.Lease()) || h.o.Partitions.Authority(id) == replication.Confirmed
}

// Close ends all shards. Everybody who waits is answered with NOT_COORDINATOR. Close returns when no shard runs any more.
func (h *Host) Close() {
	h.applying.Lock()
	h.closed = true
	old := h.view.Swap(&view{})
	h.applying.Unlock()
	for _, s := range old.shards {
		if s != nil {
			s.end()
		}
	}
	h.shards.Wait()
}
