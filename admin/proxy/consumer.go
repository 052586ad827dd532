package proxy

// The API has no acknowledgements, so a client confirms the records of a response by its next request: a commit without a body, or, with
// auto-commit, a poll or a request that ends its subscription. Each of those first calls settle, which takes the records back if the
// response did not reach the connection. An instance that expires, or whose node stops, confirms nothing.

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/internal/fetches"
	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

const (
	commitInterval = 100 * time.Millisecond // the minimum between automatic commits
	closeTimeout   = 5 * time.Second        // for the last commit, and for leaving the group
	// handoverTimeout is how long a rebalance waits for a client with uncommitted records. It is Kafka's default session timeout, for
	// which a crashed consumer holds up its group too.
	handoverTimeout = 45 * time.Second
	patternRefresh  = time.Minute // how often a subscription by pattern looks for new topics
	// settleTimeout is how long a request waits for the previous response to be written. A client that sends it earlier has abandoned that.
	settleTimeout = 5 * time.Second
)

// consumer is a consumer instance.
type consumer struct {
	server   *Server
	key      consumerKey
	settings settings

	userGroups security.Groups     // with which its client connects
	credential security.Credential // of the latest request, or nil; guarded by consumers.mu

	busy    fifolock.Mutex // held while a request is handled; guards the fields below
	used    time.Time
	ended   bool     // closed or deleted: no request may use it any more
	reading *session // nil without a subscription or an assignment
}

// session is a consumer's state for one subscription or assignment.
type session struct {
	*delivery.Consumer
	memory       *fetches.Reader
	size         int              // units of Server.subscribed
	subscription subscriptionBody // empty if a request has assigned the partitions
	last         returned
	deferred     error // for the next poll, because the last one had records to return
}

// returned is the content of a poll's response.
type returned struct {
	first map[delivery.TopicPartition]int64 // offsets of its records
	skip  *delivery.Skip
	sent  chan bool // nil once settled
}

// settle takes back the content of the last response, unless all of it was written.
func (s *session) settle(ctx context.Context) {
	if s.last.sent == nil {
		return
	}
	sent := false
	select {
	case sent = <-s.last.sent:
	default:
		budget.Of(ctx).Yield()
		select {
		case sent = <-s.last.sent:
		case <-time.After(settleTimeout):
		case <-ctx.Done():
		}
	}
	if s.last.sent = nil; !sent {
		s.takeBack()
	}
}

func (s *session) takeBack() {
	s.Redeliver(s.last.first)
	if s.last.skip != nil {
		s.UnreadSkip(s.last.skip)
	}
	s.last = returned{}
}

// start creates a session for the topics or partitions in o. size is their number.
func (c *consumer) start(ctx context.Context, size int, o delivery.ConsumerOptions) error {
	target, release, err := c.server.api.Target(ctx)
	if err != nil {
		return err
	}
	defer release()
	if !c.server.subscribed.TryAcquire(c.key.owner, size) {
		return kafkaproto.ErrThrottlingQuotaExceeded.With("the consumers of %s have too many subscribed topics and assigned partitions", c.key.owner)
	}
	s := &session{memory: fetches.NewReader(ctx, c.key.owner), size: size}
	own := append(s.memory.Options(target.Client), kgo.FetchMaxBytes(maxFetchBytes))
	if o.Partitions == nil {
		// The Java consumer's defaults, in its order. Members of earlier releases support only cooperative-sticky.
		own = append(own, delivery.Balancers(delivery.Balancer("range"), delivery.Balancer("cooperative-sticky")))
	}
	if o.Regex {
		own = append(own, kgo.MetadataMaxAge(patternRefresh))
	}
	o.Connect = func(_ context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(slices.Concat(target.Client.Opts(), opts, own)...)
	}
	o.Group = c.key.group
	o.Start.Latest = !c.settings.fromStart
	o.ReadCommitted = c.settings.readCommitted
	o.ConfirmTimeout = handoverTimeout
	o.LeaveIfStalled = true
	o.CommitInterval = commitInterval
	o.Timeout = target.Timeout
	o.Memory = s.memory
	if s.Consumer, err = delivery.NewConsumer(ctx, o); err != nil {
		c.server.subscribed.Release(c.key.owner, size)
		return err
	}
	c.reading = s
	return nil
}

// finish ends the session at the client's request. It returns the error of the automatic commit, but ends the session regardless.
func (c *consumer) finish(ctx context.Context) error {
	s := c.reading
	if s == nil {
		return nil
	}
	budget.Of(ctx).Yield()
	defer c.stop()
	if !c.settings.autoCommit {
		return nil
	}
	s.settle(ctx)
	s.ConfirmAll()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	return s.Flush(ctx)
}

// stop commits the confirmed offsets, and leaves the group.
func (c *consumer) stop() {
	s := c.reading
	if s == nil {
		return
	}
	c.reading = nil
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = s.Close(ctx) // after a failure, some records are delivered again, as after a crash
	s.memory.Close()
	c.server.subscribed.Release(c.key.owner, s.size)
}

func (c *consumer) delete(r *http.Request) (any, error) {
	c.server.consumers.remove(c.key)
	c.ended = true
	return nil, c.finish(r.Context())
}

func (c *consumer) close() {
	c.busy.Lock()
	defer c.busy.Unlock()
	c.ended = true
	c.stop()
}

func (c *consumer) expired(now time.Time) bool {
	if !c.busy.TryLock() {
		return false // a request is running
	}
	defer c.busy.Unlock()
	idle := now.Sub(c.used)
	return idle > instanceIdleTimeout || idle > stallTimeout && c.reading != nil && c.reading.memory.BlocksOthers()
}

// lock waits until no other request uses the consumer, or until ctx ends.
func (c *consumer) lock(ctx context.Context) error {
	if c.busy.TryLock() {
		return nil
	}
	budget.Of(ctx).Yield()
	if !c.busy.LockContext(ctx) {
		return context.Cause(ctx)
	}
	return nil
}
