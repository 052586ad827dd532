package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
)

// Offsets with a special meaning. They are those of ListOffsets.
const (
	Latest   int64 = -1
	Earliest int64 = -2
)

// Start is where a partition begins if the group has no offset for it. The zero value is the log start offset.
type Start struct {
	Latest bool
	Time   time.Time // the first record at or after it, unless it is zero
}

// FromGroup, as an offset in ConsumerOptions.Partitions, selects the group's offset or else Start.
const FromGroup int64 = -3

// Memory accounts for fetched records. See admin/internal/fetches.
type Memory interface {
	Polled()
	Processed()
	BlocksOthers() bool
}

// ConsumerOptions configure a Consumer.
type ConsumerOptions struct {
	// Connect creates a client, which the Consumer closes. The client's options also configure fetching and the membership.
	Connect func(context.Context, ...kgo.Opt) (*kgo.Client, error)
	// Group stores the offsets. It may be empty if Partitions is set.
	Group string
	// Topics are the subscription of a member. With Partitions, they are the topics whose new partitions are read too.
	Topics []string
	Regex  bool // Topics are regular expressions
	// Partitions, unless nil, are read from these offsets without joining the group.
	Partitions map[TopicPartition]int64
	// Ends, unless nil, are the offsets before which reading stops. Other partitions are not read.
	Ends map[TopicPartition]int64
	// UntilEnd sets Ends to the current end offsets of Topics.
	UntilEnd      bool
	Start         Start
	ReadCommitted bool
	// ReadOnly prevents all commits, also those of first positions.
	ReadOnly bool
	// Events makes Poll return events. It always returns skips.
	Events bool
	// Resume is the last cursor of this static member's previous Consumer, or nil. Its positions count as confirmed.
	Resume *Cursor
	// CommitInterval is the minimum time between commits of confirmed records. 0 selects the client's AutoCommitInterval.
	CommitInterval time.Duration
	// ConfirmTimeout ends a revocation after this long without a confirmation. The client's RebalanceTimeout always ends it.
	ConfirmTimeout time.Duration
	// LeaveIfStalled makes a member leave its group until its next poll, if a revocation times out without any poll.
	LeaveIfStalled bool
	// Timeout limits each lookup, and how long a consumer with Ends waits for a failing partition. 0 selects 30 s.
	Timeout time.Duration
	Memory  Memory // may be nil
}

// Consumer reads partitions, and commits what its caller confirms. Poll, TryPoll and Unread must be called by one goroutine at a time.
// The other methods are safe for concurrent use.
type Consumer struct {
	o          ConsumerOptions
	client     *kgo.Client
	instance   string          // the client's group.instance.id
	ctx        context.Context // of the client and the background loops
	stop       context.CancelFunc
	background sync.WaitGroup
	lookUp     trigger
	commit     trigger
	committing fifolock.Mutex // held during a commit, so that commits cannot overtake each other

	mu         sync.Mutex
	changed    signal
	partitions map[TopicPartition]*partition
	topics     map[string]*topicState
	fetcher    fetcher
	notices    []Polled // events and skips that precede all fetched records
	lastPolled chunk    // for Unread
	lastSkip   chunk    // for UnreadSkip
	window     int
	err        error // for the next poll
	member     memberState
}

// Polled is the result of a poll. At most one field is set.
type Polled struct {
	Records []*kgo.Record // of one partition, without control records; valid until the next poll
	Event   *Event
	Skip    *Skip
}

// Empty reports whether nothing was ready.
func (p Polled) Empty() bool { return len(p.Records) == 0 && p.Event == nil && p.Skip == nil }

// ErrEnd reports that all partitions have reached their Ends. It is not io.EOF, which the error of a broken connection may wrap.
var ErrEnd = errors.New("all requested records were read")

const defaultFetchWait = 500 * time.Millisecond

// NewConsumer starts a consumer. ctx limits only the start. The caller must call Close, Leave or Suspend.
func NewConsumer(ctx context.Context, o ConsumerOptions) (*Consumer, error) {
	o.Timeout = cmp.Or(o.Timeout, 30*time.Second)
	o.ReadOnly = o.ReadOnly || o.Group == ""
	c := &Consumer{
		o: o, lookUp: newTrigger(), commit: newTrigger(), window: math.MaxInt,
		partitions: map[TopicPartition]*partition{}, topics: map[string]*topicState{}, member: memberState{assigned: map[TopicPartition]bool{}, early: map[TopicPartition]int64{}},
	}
	c.ctx, c.stop = context.WithCancel(context.Background())
	opts := []kgo.Opt{kgo.WithContext(c.ctx), kgo.FetchMaxWait(defaultFetchWait)}
	if c.isMember() {
		opts = append(opts, c.groupOptions()...)
	}
	var err error
	if c.client, err = o.Connect(ctx, opts...); err != nil {
		c.stop()
		return nil, err
	}
	c.instance = option[string](c.client, kgo.InstanceID)
	c.mu.Lock()
	c.fetcher = newFetcher(c.client, o.ReadCommitted)
	if !c.isMember() {
		c.member.joined = true
	}
	for tp := range o.Partitions {
		c.add(tp)
	}
	c.mu.Unlock()
	if c.isMember() {
		if err := c.subscribe(ctx); err != nil {
			c.Suspend()
			return nil, err
		}
	}
	c.background.Go(c.lookUpLoop)
	c.background.Go(c.commitLoop)
	return c, nil
}

func (c *Consumer) isMember() bool { return c.o.Partitions == nil }

// Client returns the consumer's client. It does not fetch.
func (c *Consumer) Client() *kgo.Client { return c.client }

// add begins the ownership of a partition.
func (c *Consumer) add(tp TopicPartition) {
	p := &partition{TopicPartition: tp, end: math.MaxInt64, leader: leader{id: -1}, committed: -1}
	if c.o.Ends != nil {
		p.end = c.o.Ends[tp]
	}
	c.partitions[tp] = p
	c.lookUp.fire()
}

// drop ends the ownership of a partition.
func (c *Consumer) drop(p *partition) {
	if !p.lost {
		p.lost = true
		delete(c.partitions, p.TopicPartition)
	}
}

// Poll waits for up to limit records, an event or a skip. It returns ErrEnd when all partitions have reached their Ends, and the error
// of ctx if nothing was ready before that ended. The consumer stays usable after an error, which recurs if its cause lasts. With a limit
// of 0 or a full window, it returns only events and errors.
func (c *Consumer) Poll(ctx context.Context, limit int) (Polled, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if polled, err := c.poll(limit); err != nil || !polled.Empty() {
			return polled, err
		}
		if err := c.changed.wait(ctx, &c.mu); err != nil {
			return Polled{}, err
		}
	}
}

// TryPoll is Poll without waiting.
func (c *Consumer) TryPoll(limit int) (Polled, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.poll(limit)
}

func (c *Consumer) poll(limit int) (Polled, error) {
	c.lastPolled = chunk{}
	if c.member.polled = true; c.member.away {
		c.member.away = false
		c.changed.broadcast()
	}
	if len(c.notices) > 0 {
		notice := c.notices[0]
		c.notices = c.notices[1:]
		return notice, nil
	}
	if err := cmp.Or(c.err, c.ctx.Err()); err != nil {
		c.err = nil
		return Polled{}, err
	}
	if c.window < math.MaxInt {
		limit = min(limit, c.window-c.unconfirmed())
	}
	if limit <= 0 || c.member.forcing {
		c.yieldMemory()
		return Polled{}, nil
	}
	polled, err := c.take(limit)
	if err == nil && polled.Empty() && c.finished() {
		err = ErrEnd
	}
	return polled, err
}

// take delivers the beginning of the fetched chunks.
func (c *Consumer) take(limit int) (Polled, error) {
	for next := c.nextChunk(); next != nil; next = c.nextChunk() {
		p, taken := next.partition, *next
		if len(next.records) > limit {
			taken.records = next.records[:limit]
			taken.end = taken.records[limit-1].Offset + 1
			taken.endEpoch = taken.records[limit-1].LeaderEpoch
			next.records = next.records[limit:]
		} else {
			c.fetcher.dropChunk()
		}
		if taken.err != nil {
			return Polled{}, partitionError(p.TopicPartition, taken.err)
		}
		p.next = taken.end
		p.epoch = taken.endEpoch
		if taken.skip != nil {
			c.applySkip(p)
			c.lastSkip = taken
			return Polled{Skip: taken.skip}, nil
		}
		if len(taken.records) > 0 {
			if c.o.Group != "" {
				p.unconfirmed.add(taken.records)
				if !p.sought {
					p.unconfirmed.removeBefore(p.confirmed.offset) // the caller has confirmed them in advance
				}
			}
			c.lastPolled = taken
			return Polled{Records: taken.records}, nil
		}
	}
	return Polled{}, nil
}

// applySkip forgets the offsets that a truncated log no longer has, because other records will get them.
func (c *Consumer) applySkip(p *partition) {
	p.unconfirmed.removeFrom(p.next)
	if p.confirmed.offset > p.next {
		c.setConfirmed(p, checkpoint{offset: p.next, epoch: -1})
	}
}

// Unread takes back the last n records of the last poll. The next poll returns them again.
func (c *Consumer) Unread(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.lastPolled
	c.lastPolled = chunk{}
	if n == 0 || last.partition == nil {
		return
	}
	p := last.partition
	last.records = last.records[len(last.records)-n:]
	p.unconfirmed.removeFrom(last.records[0].Offset)
	if p.version == last.version {
		p.next = last.records[0].Offset
		p.epoch = -1
		c.fetcher.held = slices.Insert(c.fetcher.held, 0, last)
	}
	c.changed.broadcast()
}

// UnreadSkip takes back the skip of the last poll. A later poll returns it again, and deleted offsets cannot be confirmed before that.
func (c *Consumer) UnreadSkip(skip *Skip) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if skip.Reason != Deleted { // the position has passed nothing
		c.notices = slices.Insert(c.notices, 0, Polled{Skip: skip})
	} else if c.lastSkip.skip == skip {
		c.lastSkip.partition.moveTo(skip.From, -1) // the next fetch is out of range again
		c.fetch()
	}
	c.changed.broadcast()
}

// Redeliver takes back the unconfirmed records from the given offsets on, which have not reached the application. Unlike Unread, it
// covers several polls, and fetches the records again. It must precede the next poll.
func (c *Consumer) Redeliver(offsets map[TopicPartition]int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for tp, offset := range offsets {
		// A partition that was assigned again, or belongs to a recreated topic, has no unconfirmed records yet.
		if p := c.partitions[tp]; p != nil && p.unconfirmed.size > 0 && offset < p.next {
			p.moveTo(offset, -1)
			p.unconfirmed.removeFrom(offset)
		}
	}
	c.fetch()
	c.changed.broadcast()
}

func (c *Consumer) finished() bool {
	if c.o.Ends == nil || !c.member.joined {
		return false
	}
	for _, p := range c.partitions {
		if !p.fetchedAll() || p.next < p.end {
			return false
		}
	}
	return true
}

// SetWindow limits the records that are delivered and not confirmed. There is no limit by default.
func (c *Consumer) SetWindow(records int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window = records
	c.changed.broadcast()
}

// Unconfirmed counts the delivered records that are not confirmed, on partitions that the consumer still owns.
func (c *Consumer) Unconfirmed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unconfirmed()
}

func (c *Consumer) unconfirmed() (records int) {
	for _, p := range c.partitions {
		records += p.unconfirmed.size
	}
	return records
}

// Assignment returns the partitions that the consumer owns, in order.
func (c *Consumer) Assignment() []TopicPartition {
	c.mu.Lock()
	defer c.mu.Unlock()
	owned := make([]TopicPartition, 0, len(c.partitions))
	for tp := range c.partitions {
		owned = append(owned, tp)
	}
	slices.SortFunc(owned, compareTopicPartitions)
	return owned
}

func compareTopicPartitions(a, b TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func sortPositions(positions []Position) {
	slices.SortFunc(positions, func(a, b Position) int { return compareTopicPartitions(a.TopicPartition, b.TopicPartition) })
}

// notify queues an event, if the caller wants events.
func (c *Consumer) notify(kind EventKind, positions []Position) {
	c.changed.broadcast()
	if !c.o.Events || len(positions) == 0 {
		return
	}
	sortPositions(positions)
	c.notices = append(c.notices, Polled{Event: &Event{kind, positions}})
}

// fail makes the next poll return an error.
func (c *Consumer) fail(err error) {
	c.err = cmp.Or(c.err, err)
	c.changed.broadcast()
}

// Close commits the confirmed records and leaves the group. A static member stays in it until its session ends.
func (c *Consumer) Close(ctx context.Context) error { return c.close(ctx, false) }

// Leave is Close, but also removes a static member from the group.
func (c *Consumer) Leave(ctx context.Context) error { return c.close(ctx, true) }

func (c *Consumer) close(ctx context.Context, removeStatic bool) error {
	defer c.Suspend()
	c.mu.Lock()
	c.member.closing = true
	c.changed.broadcast()
	c.mu.Unlock()
	err := c.Flush(ctx)
	if c.isMember() {
		if ctx.Err() != nil { // the commit has used it up, but the group should not wait for a session timeout
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), 2*leaveGrace)
			defer cancel()
		}
		if failed := c.leave(ctx, removeStatic); failed != nil {
			err = errors.Join(err, fmt.Errorf("leave group %s: %w", c.o.Group, failed))
		}
	}
	return err
}

// Suspend closes the consumer without another request. A static member keeps its partitions until its session ends, even if they are
// being revoked, and can continue with ConsumerOptions.Resume.
func (c *Consumer) Suspend() {
	c.mu.Lock()
	c.stop()
	c.changed.broadcast()
	c.mu.Unlock()
	c.client.Close()
	c.background.Wait()
}
