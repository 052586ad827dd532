package link

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/shard"
)

// Quorum is what links need of the metadata quorum.
type Quorum interface {
	Submit(ctx context.Context, c controller.Command) (any, error)
	Image() *controller.Image
	Watch(func(*controller.Image, controller.Changes))
}

// Options are the parts of a Service. All are required.
type Options struct {
	Env        env.Env
	Config     *config.Config
	Logger     *slog.Logger
	NodeID     int32
	Quorum     Quorum
	Partitions *partition.Manager
	Groups     *shard.Host
	Peers      *peer.Pool
	// CatchUp returns when this node knows what was decided before, within a bounded time.
	CatchUp            func(context.Context)
	CreateOffsetsTopic func()
	// CreateShareStateTopic creates the topic of the share coordinators if it is missing. It may be nil.
	CreateShareStateTopic func()
	// Retrying is called when a background operation failed and will be retried. It may be nil.
	Retrying func(operation string, err error, attrs ...any)
}

// Service does a broker's part of all links.
type Service struct {
	Options
	changed chan struct{} // the metadata has
	index   atomic.Uint64 // of that metadata
	ended   atomic.Bool   // Run has
	keeping sync.Mutex    // makes looking at TOPIC.lost and appending to it one step

	mu      sync.Mutex
	running map[string]*running
}

// running is a link with one set of settings and credentials.
type running struct {
	*source
	copier        *copier
	problems      problems
	offsetsCopied copyTimes
	stop          func() // returns when its goroutines have ended
}

// New returns a Service that does nothing before Run.
func New(o Options) *Service {
	return &Service{Options: o, changed: make(chan struct{}, 1), running: map[string]*running{}}
}

// Run follows the metadata until ctx ends.
func (s *Service) Run(ctx context.Context) {
	s.Quorum.Watch(func(next *controller.Image, _ controller.Changes) {
		s.index.Store(next.LastIndex())
		signal(s.changed)
	})
	defer s.apply(ctx, controller.NewImage())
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

// apply starts and stops links. Only its goroutine changes s.running.
func (s *Service) apply(ctx context.Context, image *controller.Image) {
	for name, r := range s.running {
		if l := image.Link(name); l == nil || !r.isFor(l) {
			s.mu.Lock()
			delete(s.running, name)
			s.mu.Unlock()
			r.stop()
		}
	}
	for _, l := range image.Links() {
		r := s.running[l.Name]
		if r == nil {
			r = s.start(ctx, l)
			s.mu.Lock()
			s.running[l.Name] = r
			s.mu.Unlock()
		}
		signal(r.copier.wake)
	}
}

func (s *Service) start(ctx context.Context, l *controller.Link) *running {
	ctx, cancel := context.WithCancel(ctx)
	r := &running{source: s.openSource(l)}
	r.copier = newCopier(r.source)
	var all sync.WaitGroup
	r.stop = func() {
		cancel()
		all.Wait()
		r.close()
	}
	all.Go(func() { r.copier.run(ctx) })
	all.Go(func() { r.runCompactionGrants(ctx) })
	all.Go(func() { r.repeat(ctx, "state", stateInterval, r.syncState) })
	all.Go(func() { r.repeat(ctx, "metadata", metadataInterval, r.syncMetadata) })
	all.Go(func() { r.repeat(ctx, "authorization", metadataInterval, r.checkAuthorizer) })
	all.Go(func() {
		r.repeat(ctx, "groups", offsetsInterval, (&offsetSync{source: r.source, copied: &r.offsetsCopied}).sync)
	})
	return r
}

// find returns a link as the metadata has it, and what runs for it.
func (s *Service) find(ctx context.Context, name string) (*controller.Link, *running, error) {
	for {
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
		if !env.Sleep(ctx, s.Env.Clock, time.Millisecond) {
			return nil, nil, ctx.Err()
		}
	}
}

// runningFor returns nil until apply has started the link.
func (s *Service) runningFor(l *controller.Link) *running {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.running[l.Name]; r != nil && r.isFor(l) {
		return r
	}
	return nil
}

// awaitIndex returns when this node has applied the metadata up to an index.
func (s *Service) awaitIndex(ctx context.Context, index uint64) error {
	for s.Quorum.Image().LastIndex() < index {
		if !env.Sleep(ctx, s.Env.Clock, time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// wait is a sleep that a signal ends early.
func (s *Service) wait(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := s.Env.Clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// retry calls try until it succeeds or the time is over, and returns its last error.
func (s *Service) retry(ctx context.Context, within time.Duration, try func() error) error {
	deadline := s.now().Add(within)
	for retries := 0; ; retries++ {
		delay := backoff.Delay(2*time.Millisecond, 50*time.Millisecond, retries)
		if err := try(); err == nil || s.now().After(deadline) || !env.Sleep(ctx, s.Env.Clock, delay) {
			return err
		}
	}
}

func (s *Service) now() time.Time { return s.Env.Clock.Now() }

// submit returns the controller's response to a command.
func submit[A any](ctx context.Context, s *Service, c controller.Command) (A, error) {
	value, err := s.Quorum.Submit(ctx, c)
	answer, _ := value.(A)
	return answer, err
}

func (s *Service) alter(ctx context.Context, c controller.AlterLink) error {
	_, err := s.Quorum.Submit(ctx, c)
	return err
}

// turned returns the command that gives a link another state.
func turned(l *controller.Link, state controller.LinkState, epoch int32) controller.AlterLink {
	c := controller.AlterLink{Link: *l}
	c.Link.State, c.Link.Epoch, c.Link.Deadline = state, epoch, 0
	return c
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
