package copyback

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

type topicPartition = copying.TopicPartition

// Options are the dependencies of a Copier.
type Options struct {
	Node      copying.Node
	Logger    *slog.Logger
	Retrying  func(err error, attrs ...any) // reports an operation that is retried
	DialLocal func() (net.Conn, error)
	Bandwidth int64 // bytes per second; 0 means no limit
	Throttle  *copying.Throttle
	Marks     Exchange
	// Decode returns the plan of a switched link, or nil if the link cannot return.
	Decode func(*controller.Link) Plan
	// CheckAccess returns an error unless the source may receive a topic's records that were written before the call.
	CheckAccess func(ctx context.Context, topic string) error

	// These concern the source.
	Metadata    copying.Metadata
	Broker      func(id int32) kmsg.Requestor
	ListOffsets func(ctx context.Context, partitions []copying.TopicPartition, timestamp int64) (map[copying.TopicPartition]int64, error)
	// SourceError and Rejection convert the error code of a read and of a change. They name the ACL that the link lacks.
	SourceError func(code int16, operation, resource string) error
	Rejection   func(code int16, message *string, operation, resource string) error
}

// Plan is what one version of a link has stored about the copy.
type Plan interface {
	IsCopying(*controller.Image) bool
	Target(*controller.Image, *controller.Topic) Target
	// Boundary returns a partition's boundary at the switch. Below it, both clusters have the same offsets.
	Boundary(topic kafkaproto.TopicID, partition int32) copying.Boundary
	// Inherited returns the mark that release 0.8.0 has stored, or nil.
	Inherited(topic kafkaproto.TopicID, partition int32) *Mark
}

// Target is the part of the metadata on which the marks of a topic depend. An Unknown one has no other field.
type Target struct {
	State    TargetState
	Store    kafkaproto.TopicID // of controller.LinkBackTopic
	There    kafkaproto.TopicID
	Producer int64
}

// TargetState is the state of a topic at the source.
type TargetState int8

// The states of a Target.
const (
	Unknown  TargetState = iota // the source is not known to have the topic
	NotReady                    // it may reject, change or delete the records
	Ready
)

// Returns reports whether a topic's records go back. Those of TOPIC.lost came from the source.
func Returns(t *controller.Topic) bool { return !kafkaproto.InternalTopic(t.Name) && !t.KeepsLost() }

// Topics returns the topics whose records go back.
func Topics(image *controller.Image) (topics []*controller.Topic) {
	for t := range image.Topics() {
		if Returns(t) {
			topics = append(topics, t)
		}
	}
	return topics
}

// Copier copies the partitions that this node leads. It loads their marks, and assigns each that has work to the sender for its leader at
// the source. After any error the sender releases the partition, and the copier assigns it again after a backoff.
type Copier struct {
	Options
	wake        chan struct{}
	senderCount atomic.Int64

	// Owned by the goroutine in Run.
	senders     map[int32]*sender
	sendersCtx  context.Context
	stopSenders context.CancelFunc
	all         sync.WaitGroup

	mu   sync.Mutex
	led  copying.Follower[*outgoing]
	link *controller.Link // from which plan is decoded
	plan Plan

	// readers has the groups' sorted offsets. It is nil until they are known.
	readers atomic.Pointer[map[topicPartition][]int64]
}

// PollInterval is how often an idle sender looks for new records.
const PollInterval = 250 * time.Millisecond

// New returns a Copier, which is inactive until Run is called.
func New(o Options) *Copier { return &Copier{Options: o, wake: make(chan struct{}, 1)} }

// Wake must be called when the metadata has changed.
func (c *Copier) Wake() { copying.Signal(c.wake) }

// Run copies whenever the link's plan demands it, until ctx ends.
func (c *Copier) Run(ctx context.Context) {
	defer c.all.Wait()
	c.all.Go(func() { c.watchRetention(ctx) })
	c.all.Go(func() { c.runTombstoneReleases(ctx) })
	for next := PollInterval; c.Node.Wait(ctx, next, c.wake); {
		partitions, plan := c.followImage()
		if plan == nil || !plan.IsCopying(c.Node.Quorum.Image()) {
			c.endSenders()
			next = time.Hour
			continue
		}
		next = 2 * PollInterval
		due := c.due(partitions)
		c.load(ctx, slices.DeleteFunc(slices.Clone(due), func(p *outgoing) bool { return p.loaded }))
		c.assign(ctx, slices.DeleteFunc(due, func(p *outgoing) bool { return !p.needsSender() }))
	}
}

func (c *Copier) now() time.Time { return c.Node.Clock.Now() }

// endSenders also cancels their requests, which a throttled connection may delay until the source's configs are restored.
func (c *Copier) endSenders() {
	if c.senders != nil {
		c.stopSenders()
		c.senders = nil
	}
}

// followImage returns the partitions to copy, and the plan or nil, as of the current metadata image. Any goroutine may call it.
func (c *Copier) followImage() (map[kafkaproto.TopicPartition]*outgoing, Plan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	image := c.Node.Quorum.Image()
	partitions, ended := c.led.Follow(c.Node, image, func() []*controller.Topic {
		if l := image.SwitchedLink(); l != c.link {
			c.link = l
			c.plan = nil
			if l != nil {
				c.plan = c.Decode(l)
			}
		}
		if c.plan == nil || !c.plan.IsCopying(image) {
			c.readers.Store(nil)
			return nil
		}
		return Topics(image)
	}, func(p *outgoing, t *controller.Topic, at topicPartition, led partition.Mirror) *outgoing {
		if target := c.plan.Target(image, t); p == nil || p.Mirror != led || p.target != target {
			return newOutgoing(c.plan, at, led, target)
		}
		return p
	})
	for _, p := range ended {
		p.replaced.Store(true)
	}
	return partitions, c.plan
}

// due updates the lag of all partitions. It returns those that the copier owns, that wait for no backoff, and that have work or lack their mark.
func (c *Copier) due(partitions map[kafkaproto.TopicPartition]*outgoing) (list []*outgoing) {
	now := c.now()
	for _, p := range partitions {
		p.mu.Lock()
		p.observe(now)
		if !p.assigned && !p.retryAt.After(now) && (!p.loaded || p.hasWork()) {
			list = append(list, p)
		}
		p.mu.Unlock()
	}
	return list
}

var errNotPrepared = errors.New("the topic is not prepared at the source: see the link's problems")

// load reads the marks of partitions.
func (c *Copier) load(ctx context.Context, partitions []*outgoing) {
	var keys []string
	var known []*outgoing
	for _, p := range partitions {
		if p.target.State == Unknown {
			c.release(p, errNotPrepared)
		} else {
			known = append(known, p)
			keys = append(keys, p.key())
		}
	}
	stored, loadErr := c.Marks.Read(ctx, keys)
	for i, p := range known {
		err := loadErr
		if err == nil {
			err = p.load(stored[i])
		}
		if err != nil {
			c.release(p, err)
		}
	}
}

// admit returns an error unless the source may receive the records that a partition had before the call. It uses the current image, so
// records never overtake a change of their topic's cleanup.policy or of its access rules.
func (c *Copier) admit(ctx context.Context, p *outgoing) error {
	c.followImage()
	if p.replaced.Load() || p.target.State != Ready {
		return errNotPrepared
	}
	return c.CheckAccess(ctx, p.Topic)
}

// assign hands each partition to the sender for its leader at the source.
func (c *Copier) assign(ctx context.Context, partitions []*outgoing) {
	partitions = slices.DeleteFunc(partitions, func(p *outgoing) bool {
		err := p.checkLost()
		if err == nil {
			err = c.admit(ctx, p)
		}
		if err != nil {
			c.release(p, err)
		}
		return err != nil
	})
	if len(partitions) == 0 {
		return
	}
	copying.Assign(ctx, c.Metadata, partitions, func(p *outgoing) string { return p.Topic },
		func(p *outgoing, t *kmsg.MetadataResponseTopic) error { return c.assignOne(ctx, p, t) }, c.release)
	for _, s := range c.senders {
		copying.Signal(s.wake)
	}
}

func (c *Copier) assignOne(ctx context.Context, p *outgoing, t *kmsg.MetadataResponseTopic) error {
	switch {
	case t != nil && t.ErrorCode != 0 && t.ErrorCode != kafkaproto.ErrUnknownTopicOrPartition.Num:
		return c.SourceError(t.ErrorCode, "Write", "--topic "+p.Topic)
	case t == nil || t.TopicID != p.target.There || int(p.Partition) >= len(t.Partitions):
		return errNotPrepared
	case t.Partitions[p.Partition].Leader < 0:
		return errors.New("the partition has no leader at the source")
	}
	if c.senders == nil {
		c.senders = map[int32]*sender{}
		c.sendersCtx, c.stopSenders = context.WithCancel(ctx)
	}
	leader := t.Partitions[p.Partition].Leader
	s := c.senders[leader]
	if s == nil {
		s = newSender(c, leader)
		c.senders[leader] = s
		c.senderCount.Store(int64(len(c.senders)))
		ctx := c.sendersCtx
		c.all.Go(func() { s.run(ctx) })
	}
	p.mu.Lock()
	p.assigned = true
	p.mu.Unlock()
	s.add(p)
	return nil
}

// release returns a partition to the copier after an error.
func (c *Copier) release(p *outgoing, err error) {
	began := p.fail(err, c.now())
	switch {
	case p.replaced.Load() || errors.Is(err, context.Canceled) || errors.Is(err, errNotPrepared):
	case copying.IsStopped(err) && began:
		c.Logger.Warn("the copy to the link's source stopped", "partition", p.String(), "error", err)
	default:
		c.Retrying(err, "partition", p.String())
	}
}

func (c *Copier) logStep(step string) { c.Logger.Debug("link back progressed", "step", step) }

// rejectsWrites reports whether clients wait for the copy.
func (c *Copier) rejectsWrites() bool { return c.Node.Quorum.Image().GoingBack() }

// bandwidth returns the limit, which does not apply while writes are rejected.
func (c *Copier) bandwidth() int64 {
	if c.rejectsWrites() {
		return 0
	}
	return c.Bandwidth
}

// Report returns the status of the partitions that this node copies.
func (c *Copier) Report() (all []Status) {
	partitions, _ := c.followImage()
	now := c.now()
	for _, p := range partitions {
		if status, ok := p.report(now); ok {
			all = append(all, status)
		}
	}
	return all
}
