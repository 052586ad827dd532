// Package store replicates the schema registry through the topic _schemas. It knows none of the registry's rules.
//
// Every broker replays the committed log into its own image. To change something, a broker decides on its image, and asks the partition's
// leader to append the records if the log still ends at the image's position. Otherwise it catches up and decides again. Every change is
// therefore decided on the complete history, and the registry needs no election or failover of its own.
//
// store.go has the read path, update.go the write path, leader.go the leader's side of both, and topic.go the topic's ownership.
package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	pollInterval = 500 * time.Millisecond
	retryBackoff = 50 * time.Millisecond
	// produceWait limits how long validation blocks a producer's connection.
	produceWait = time.Second
	// maxLoggedSkips limits the warnings about skipped records per load.
	maxLoggedSkips = 20
)

// Controller is the node's access to the cluster metadata.
type Controller interface {
	Image() *controller.Image
	Submit(context.Context, controller.Command) (any, error)
}

// Options configure a Store. All fields are required.
type Options struct {
	NodeID     int32
	Controller Controller
	// SyncMetadata returns nil once Controller.Image has everything that was committed before the call.
	SyncMetadata func(context.Context) error
	Leader       *Leader
	// Dial connects to another broker's Leader.Serve.
	Dial func(node int32) (net.Conn, error)
	// ReplicationFactor returns that of a new topic.
	ReplicationFactor func() int16
	Limits            state.Limits
	Clock             env.Clock
	Logger            *slog.Logger
	// Retrying reports a failure of the background catch-up.
	Retrying func(operation string, err error, attrs ...any)
}

// Store is one broker's replica of the registry.
type Store struct {
	o       Options
	ctx     context.Context
	parser  *state.Parser
	current atomic.Pointer[snapshot]
	rounds  coalesce.Group // of catch-ups, the only writers of current
	writer  fifolock.Mutex // held by the request that queues at the leader
	idle    chan *connection
	check   schemaCheck
}

// snapshot is the result of a catch-up. After a failure, it has the previous image.
type snapshot struct {
	image   *state.Image
	at      position
	start   kafkaproto.Offset    // the log start offset
	time    kafkaproto.Timestamp // on the leader's clock
	openTxn bool                 // the log continues beyond at, so nothing can be appended there
	err     error
}

// New returns an empty store that works until ctx ends.
func New(ctx context.Context, o Options) *Store {
	s := &Store{o: o, ctx: ctx, parser: state.NewParser(o.Limits), idle: make(chan *connection, maxIdle)}
	s.current.Store(&snapshot{image: state.NewImage()})
	s.rounds.Go = func(run func()) { go run() }
	s.rounds.Work = func() {
		last := *s.current.Load()
		next, err := s.fetch(last)
		if err != nil {
			next = last
		}
		next.err = err
		s.current.Store(&next)
	}
	return s
}

// Run keeps the image current in the background, so that it is useful when the leader fails.
func (s *Store) Run() {
	var checker sync.WaitGroup
	defer checker.Wait()
	checker.Go(s.checkSchemas)
	for running := true; running; running = s.sleep(s.ctx, pollInterval) {
		if _, exists := s.o.Controller.Image().Topic(topicconfig.Topic); !exists && s.current.Load().at == (position{}) {
			continue
		}
		if _, err := s.catchUp(s.ctx); err != nil && s.ctx.Err() == nil {
			s.o.Retrying("schema_registry_fetch", kafkaproto.ErrNotLeaderOrFollower.With("%v", err))
		}
	}
	s.rounds.Wait(context.Background())
	s.closeIdle()
}

func (s *Store) sleep(ctx context.Context, d time.Duration) bool {
	timer := s.o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	case <-s.ctx.Done():
	}
	return ctx.Err() == nil && s.ctx.Err() == nil
}

// Parser returns the parser for the store's images.
func (s *Store) Parser() *state.Parser { return s.parser }

// Cached returns the broker's image without waiting. It may lack recent changes, and is empty until the topic is loaded.
func (s *Store) Cached() *state.Image { return s.current.Load().image }

// Current returns an image with every change that any broker acknowledged before the call. It retries until ctx ends.
func (s *Store) Current(ctx context.Context) (*state.Image, error) {
	for {
		current, err := s.catchUp(ctx)
		if err == nil {
			return current.image, nil
		}
		if _, permanent := errors.AsType[*state.Error](err); permanent {
			return nil, err
		}
		if !s.sleep(ctx, retryBackoff) {
			return nil, unavailable(err)
		}
	}
}

func unavailable(err error) error {
	return state.NoLeader.With("The schema registry is unavailable: %v", err)
}

// Inspector implements topicconfig.Validator.
func (s *Store) Inspector(topic string, v topicconfig.Validation) topicconfig.Inspector {
	return state.NewInspector(s.Cached(), s.parser, topic, v)
}

// CatchUp implements topicconfig.Validator.
func (s *Store) CatchUp() error {
	ctx, cancel := context.WithTimeout(s.ctx, produceWait)
	defer cancel()
	_, err := s.catchUp(ctx)
	return err
}

func (s *Store) catchUp(ctx context.Context) (*snapshot, error) {
	s.rounds.Wait(ctx)
	current := s.current.Load()
	if current.err == nil && ctx.Err() != nil {
		return nil, fmt.Errorf("loading %s: %w", topicconfig.Topic, ctx.Err())
	}
	return current, current.err
}

// fetch advances a snapshot to the leader's last stable offset.
func (s *Store) fetch(next snapshot) (snapshot, error) {
	topic, err := s.findTopic()
	if topic == nil {
		return snapshot{image: state.NewImage()}, err
	}
	if next.at.Topic != topic.ID {
		next = snapshot{image: state.NewImage(), at: position{Topic: topic.ID, Epoch: kafkaproto.NoLeaderEpoch}}
	}
	since := next.time
	for wasReset := false; s.ctx.Err() == nil; since = 0 {
		resp, err := s.call(s.ctx, request{Op: opRead, At: next.at, Since: since})
		switch {
		case err != nil:
			return next, err
		case resp.Reset && wasReset, !resp.Reset && resp.Next.Offset <= next.at.Offset && next.at.Offset < resp.High:
			return next, fmt.Errorf("cannot read %s at offset %d", topicconfig.Topic, next.at.Offset)
		case resp.Reset:
			s.o.Logger.Info("reloading the schema registry", "offset", next.at.Offset, "log_start", resp.Next.Offset)
			wasReset = true
			next.image = state.NewImage()
		case len(resp.Batches) > 0:
			next.image = next.image.Clone()
			if err := s.replay(next.image, resp.Batches, next.at.Offset); err != nil {
				return next, fmt.Errorf("reading %s from offset %d: %w", topicconfig.Topic, next.at.Offset, err)
			}
		}
		next.at = resp.Next
		next.start = resp.Start
		next.time = resp.Time
		next.openTxn = resp.OpenTxn
		if next.at.Offset >= resp.High {
			return next, nil
		}
	}
	return next, errors.New("the broker is shutting down")
}

func (s *Store) replay(image *state.Image, batches []byte, from kafkaproto.Offset) error {
	apply := func(r kafkaproto.Record) error {
		if r.Offset < from {
			return nil
		}
		if err := image.Replay(int64(r.Offset), state.Record{Key: r.Key, Value: r.Value}); err != nil && image.Skipped() <= maxLoggedSkips {
			s.o.Logger.Warn("schema registry skipped a record", "topic", topicconfig.Topic, "offset", r.Offset, "error", err)
		}
		return nil
	}
	for len(batches) > 0 {
		batch, rest, err := kafkaproto.NextBatch(batches)
		if err == nil {
			err = batch.CheckCRC()
		}
		if err == nil && !batch.IsControl() {
			err = kafkaproto.RecordsWithoutHeaders(batch, apply)
		}
		if err != nil {
			return err
		}
		batches = rest
	}
	return nil
}

// Logger returns Options.Logger.
func (s *Store) Logger() *slog.Logger { return s.o.Logger }
