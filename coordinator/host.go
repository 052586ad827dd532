package coordinator

import (
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// Defaults of Options.
const (
	defaultCommitTimeout = 5 * time.Second
	defaultLoadBytes     = 5 << 20
	defaultQueueLimit    = 100_000
)

// Host holds this node's shards of one internal topic: one for each partition that the node leads.
type Host struct {
	o     Options
	log   *slog.Logger
	loads chan struct{} // semaphore that limits concurrent loads to GOMAXPROCS
	view  atomic.Pointer[view]
	// published is the latest value passed to Publish.
	published atomic.Pointer[any]

	applying sync.Mutex     // serializes Apply and Close
	closed   bool           // guarded by applying
	shards   sync.WaitGroup // counts the shards that have not shut down
}

// view is an immutable snapshot of the topic and its shards.
type view struct {
	topic  kafkaproto.TopicID
	count  int32    // number of partitions; 0 if the topic does not exist
	shards []*shard // indexed by partition; nil where this node is not the leader
}

// NewHost returns a Host without shards. Apply creates them.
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

// Submit passes an input to the shard of a partition. done is called exactly once, on any goroutine, possibly before
// Submit returns. It must neither block nor submit another input, because it may run on the storage engine's goroutine.
// If the machine never replies to the input, done gets an error when the machine is dropped or the shard is unloaded.
//
// Besides the machine's own errors, done may get NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or
// COORDINATOR_NOT_AVAILABLE. The last means that the topic does not exist, the queue is full, or the records were not
// replicated in time.
func (h *Host) Submit(partition int32, input any, done func(value any, err error)) {
	s, err := h.shard(partition)
	if err != nil {
		done(nil, err)
		return
	}
	s.submit(queued{input: input, done: done})
}

// SubmitContinued is like Submit, but releases the reply as soon as the input's records are written, without waiting
// for them to be committed. The caller may use the reply only to continue with an append that cannot become durable
// before those records (see Partition.Precedes). One sync then covers both writes.
func (h *Host) SubmitContinued(partition int32, input any, done func(value any, err error)) {
	s, err := h.shard(partition)
	if err != nil {
		done(nil, err)
		return
	}
	s.submit(queued{input: input, done: done, continued: true})
}

// SubmitInTransaction is like Submit, for an input whose records belong to a producer's transaction (Result.Producer),
// such as a transactional offset commit. The partition first verifies that the transaction is open and includes it.
// Besides the errors of Submit, done may get the verification error, which is meant for the producer.
func (h *Host) SubmitInTransaction(partition int32, txn partition.VerifyRequest, input any, done func(value any, err error)) {
	s, err := h.shard(partition)
	if err == nil {
		err = s.submitVerified(txn, input, done)
	}
	if err != nil {
		done(nil, err)
	}
}

// AppendMarker ends a producer's transaction in a partition. The marker goes through the shard's queue like an input,
// so that it follows the records of all earlier inputs in the log. done is called when the marker is committed, under
// the same rules as for Submit.
func (h *Host) AppendMarker(partition int32, m partition.Marker, done func(error)) {
	s, err := h.shard(partition)
	if err != nil {
		done(err)
		return
	}
	s.submit(queued{marker: &m, done: func(_ any, err error) { done(err) }})
}

// Broadcast sends a notification, an input without a reply, to every shard on this node. A shard that is loading
// receives it after the load, and requests cannot displace it. Broadcast never runs a machine inline, so a metadata
// watcher may call it.
func (h *Host) Broadcast(input any) {
	for _, s := range h.view.Load().shards {
		if s != nil {
			s.queueNotification(input)
		}
	}
}

// Publish makes a snapshot of cluster state available to all machines, as an input without a reply. Only the latest
// value matters. A machine receives it before its next input, and a loading machine receives it before Loaded. Publish
// wakes no shard, so its cost does not depend on the number of shards.
func (h *Host) Publish(value any) { h.published.Store(&value) }

// Each submits an input to every shard on this node and collects the replies in partition order. It fails with
// COORDINATOR_LOAD_IN_PROGRESS if any shard is loading. A shard that is unloaded in the meantime is left out. If the
// topic does not exist, the result is empty. done is called under the same rules as for Submit.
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
	c.replies, c.remaining = make([]any, len(c.shards)), len(c.shards)
	for i, s := range c.shards {
		s.submit(queued{input: input, done: func(value any, err error) { c.add(i, value, err) }})
	}
}

// collection gathers the replies for one call of Each.
type collection struct {
	shards []*shard
	done   func([]any, error)

	mu        sync.Mutex
	replies   []any
	remaining int
	err       error
}

func (c *collection) add(i int, value any, err error) {
	c.mu.Lock()
	switch {
	case err == nil:
		c.replies[i] = value
	case errors.Is(err, kafkaproto.ErrNotCoordinator): // the partition has moved to another coordinator
	case c.err == nil:
		c.err = err
	}
	c.remaining--
	last := c.remaining == 0
	c.mu.Unlock()
	if !last {
		return
	}
	if c.err != nil {
		c.done(nil, c.err)
		return
	}
	values := c.replies[:0]
	for _, v := range c.replies {
		if v != nil {
			values = append(values, v)
		}
	}
	c.done(values, nil)
}

// Partitions returns the number of partitions of the topic. ok is false if the topic does not exist.
func (h *Host) Partitions() (n int32, ok bool) {
	v := h.view.Load()
	return v.count, v.count > 0
}

// shard returns the shard of a partition, or the error to return to the client if this node cannot serve it.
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

// confirmed reports whether this node may act as the leader of a partition. While the node's lease is valid, it need
// not look up the partition.
func (h *Host) confirmed(id kafkaproto.TopicPartition) bool {
	return h.o.Lease == nil || h.o.Env.Clock.Now().Before(h.o.Lease()) || h.o.Partitions.Authority(id) == replication.Confirmed
}

// Close unloads all shards and fails their pending requests with NOT_COORDINATOR. It returns when every shard has shut
// down.
func (h *Host) Close() {
	h.applying.Lock()
	h.closed = true
	old := h.view.Swap(&view{})
	h.applying.Unlock()
	for _, s := range old.shards {
		if s != nil {
			s.unload()
		}
	}
	h.shards.Wait()
}
