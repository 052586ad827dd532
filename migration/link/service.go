package link

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// Quorum is the part of the metadata quorum that links use.
type Quorum interface {
	Submit(ctx context.Context, c controller.Command) (any, error)
	Image() *controller.Image
	Watch(func(*controller.Image, controller.Changes))
}

// awaitingQuorum is implemented by a node's quorum. Other implementations of Quorum are polled.
type awaitingQuorum interface {
	Await(ctx context.Context, condition func(*controller.Image) bool) error
}

// Options are the dependencies of a Service. All are required, unless noted otherwise.
type Options struct {
	Env        env.Env
	Config     *config.Config
	Logger     *slog.Logger
	NodeID     int32
	Quorum     Quorum
	Partitions *partition.Manager
	Groups     *coordinator.Host
	Peers      *interbroker.Pool
	// CatchUp waits, for a bounded time, until this node has applied the metadata that was committed before the call.
	CatchUp            func(context.Context)
	CreateOffsetsTopic func()
	// CreateShareStateTopic creates the topic of the share coordinators if it is missing. It may be nil.
	CreateShareStateTopic func()
	// DialLocal connects to this node's own broker, with a node's rights. If it is nil, `link back` fails.
	DialLocal func() (net.Conn, error)
	// Retrying is called when a background operation failed and will be retried. It may be nil.
	Retrying func(operation string, err error, attrs ...any)
}

// Service runs one broker's share of all links.
type Service struct {
	Options
	changed  chan struct{} // signals a metadata change
	index    atomic.Uint64 // Raft index of the latest change
	ended    atomic.Bool   // Run has ended
	lostMu   sync.Mutex    // makes appendLost's duplicate check and append atomic
	commits  commitOrders
	upstream *upstream
	marks    copyback.Store

	mu      sync.Mutex
	links   map[string]*runningLink
	applied chan struct{} // closed and replaced after each apply, and when Run ends
}

// runningLink holds the goroutines of a link for one set of settings and credentials.
type runningLink struct {
	*source
	copier            *copier
	back              *copyback.Copier
	problems          problems
	firstCopy         firstCopy
	tasks             map[string]*jobs.Meter // the sync tasks; constant after start
	offsetsCopied     copyTimes
	lateWrites        atomic.Bool // the last result of watchSource
	hidesCoordinators atomic.Bool // the last result of watchCoordinatorTopics
	stop              func()      // stops the goroutines and waits for them
}

// New returns a Service, which is inactive until Run is called.
func New(o Options) *Service {
	s := &Service{Options: o, changed: make(chan struct{}, 1), links: map[string]*runningLink{}, applied: make(chan struct{})}
	s.upstream = newUpstream(s)
	return s
}

// Run starts and stops links as the metadata changes, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	s.Quorum.Watch(func(next *controller.Image, _ controller.Changes) {
		s.index.Store(next.LastIndex())
		copying.Signal(s.changed)
	})
	defer s.apply(ctx, controller.NewImage())
	defer s.wakeFinders()
	defer s.ended.Store(true)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
			if s.awaitIndex(ctx, s.index.Load()) == nil {
				s.apply(ctx, s.Quorum.Image())
			}
		}
	}
}

// apply starts and stops links to match a metadata image. Only its goroutine changes s.links.
func (s *Service) apply(ctx context.Context, image *controller.Image) {
	for name, r := range s.links {
		if l := image.Link(name); l == nil || !r.isFor(l) {
			s.mu.Lock()
			delete(s.links, name)
			s.mu.Unlock()
			r.stop()
		}
	}
	for _, l := range image.Links() {
		r := s.links[l.Name]
		if r == nil {
			r = s.start(ctx, l)
			s.mu.Lock()
			s.links[l.Name] = r
			s.mu.Unlock()
		}
		copying.Signal(r.copier.wake)
		r.back.Wake()
	}
	s.wakeFinders()
}

func (s *Service) wakeFinders() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.applied)
	s.applied = make(chan struct{})
}

func (s *Service) start(ctx context.Context, l *controller.Link) *runningLink {
	ctx, cancel := context.WithCancel(ctx)
	r := &runningLink{source: s.openSource(l), tasks: map[string]*jobs.Meter{}}
	r.copier = newCopier(r.source)
	r.back = r.newBackCopier()
	var all sync.WaitGroup
	r.stop = func() {
		cancel()
		all.Wait()
		r.close()
	}
	all.Go(func() { r.copier.run(ctx) })
	all.Go(func() { r.watchUpstream(ctx) })
	all.Go(func() { r.watchCoordinatorTopics(ctx) })
	all.Go(func() { r.cancelOverdueSwitches(ctx) })
	all.Go(func() { r.runCompactionGrants(ctx) })
	all.Go(func() { r.back.Run(ctx) })
	startTask := func(task string, interval time.Duration, work func(context.Context, *controller.Link) error) {
		meter := new(jobs.Meter)
		r.tasks[task] = meter
		all.Go(func() { r.runPeriodically(ctx, task, interval, meter, work) })
	}
	startTask("state", stateInterval, r.syncState)
	startTask("metadata", metadataInterval, r.syncMetadata)
	startTask("authorization", metadataInterval, r.syncAuthorization)
	startTask("late_writes", metadataInterval, r.watchSource)
	startTask("back", metadataInterval, (&backSync{source: r.source}).sync)
	startTask("groups", offsetsInterval, (&offsetSync{source: r.source, copied: &r.offsetsCopied}).sync)
	return r
}

// find returns a link's metadata and its running instance. It waits until apply has started the link.
func (s *Service) find(ctx context.Context, name string) (*controller.Link, *runningLink, error) {
	for {
		s.mu.Lock()
		applied := s.applied // taken before the image is read, so an apply of that image or a later one closes it
		s.mu.Unlock()
		l := s.Quorum.Image().Link(name)
		if l == nil {
			return nil, nil, kafkaproto.ErrResourceNotFound.With("there is no link %q", name)
		}
		if r := s.runningFor(l); r != nil {
			return l, r, nil
		}
		if s.ended.Load() {
			return nil, nil, errors.New("the broker is shutting down")
		}
		select {
		case <-applied:
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// runningFor returns the running instance of a link, or nil until apply has started it.
func (s *Service) runningFor(l *controller.Link) *runningLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.links[l.Name]; r != nil && r.isFor(l) {
		return r
	}
	return nil
}

// awaitIndex waits until this node has applied the metadata up to an index.
func (s *Service) awaitIndex(ctx context.Context, index uint64) error {
	reached := func(image *controller.Image) bool { return image.LastIndex() >= index }
	if q, ok := s.Quorum.(awaitingQuorum); ok {
		return q.Await(ctx, reached)
	}
	for !reached(s.Quorum.Image()) {
		if !env.Sleep(ctx, s.Env.Clock, time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

func (s *Service) node() copying.Node {
	return copying.Node{ID: s.NodeID, Clock: s.Env.Clock, Config: s.Config, Quorum: s.Quorum, Partitions: s.Partitions}
}

func (s *Service) retry(ctx context.Context, timeout time.Duration, try func() error) error {
	return s.node().Retry(ctx, timeout, try)
}

func (s *Service) now() time.Time { return s.Env.Clock.Now() }

// submit submits a command to the controller, and returns its typed result.
func submit[A any](ctx context.Context, s *Service, c controller.Command) (A, error) {
	value, err := s.Quorum.Submit(ctx, c)
	result, _ := value.(A)
	return result, err
}

func (s *Service) alter(ctx context.Context, c controller.AlterLink) error {
	_, err := s.Quorum.Submit(ctx, c)
	return err
}

// stateChange returns the command that sets a link's state and epoch, and clears its deadline.
func stateChange(l *controller.Link, state controller.LinkState, epoch int32) controller.AlterLink {
	c := controller.AlterLink{Link: *l}
	c.Link.State, c.Link.Epoch, c.Link.Deadline = state, epoch, 0
	return c
}
