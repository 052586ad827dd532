package iceberg

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/timeline"
	"github.com/streambus/streambus/partition"
)

// Options configure a Service. Fields are required unless their comment allows nil.
type Options struct {
	Env        env.Env
	Config     *config.Config
	Logger     *slog.Logger
	NodeID     int32
	Partitions *partition.Manager
	// Image returns the latest cluster metadata.
	Image func() *controller.Image
	// Submit sends a command to the active controller, and waits until it is committed.
	Submit func(context.Context, controller.Command) (any, error)
	// Dial connects to another broker's Service.ServeBroker.
	Dial func(node int32) (net.Conn, error)

	// Warehouse is nil without iceberg.warehouse.url. The service then only reports that it cannot serve its topics.
	Warehouse *Warehouse
	// Registry supplies the schemas of records. It is nil without a schema registry.
	Registry *client.Client
	// MayUseSchema reports whether a topic's table may have a schema. A producer chooses the schema, and the table reveals it. nil allows all.
	MayUseSchema func(topic, guid, recordName string) bool
	// MemoryBytes is the memory budget for translating records and merging files.
	MemoryBytes int64

	// OnRound receives the result of each attempt to bring a table up to date, for metrics. It may be nil.
	OnRound func(icebergstatus.Round)
	// Retrying reports a background failure that the service will retry.
	Retrying func(operation string, err error, attrs ...any)
}

// Service is one broker's part of Iceberg topics. It is safe for concurrent use.
type Service struct {
	o       Options
	ctx     context.Context
	lineage timeline.Lineage // as of the start, like the writer token
	limits  limits
	running sync.WaitGroup

	mu         sync.Mutex
	committers map[kafkaproto.TopicID]*committer
}

// New returns a service that works until ctx ends. The caller must pass every metadata change to Apply.
func New(ctx context.Context, o Options) *Service {
	image := o.Image()
	return &Service{
		o: o, ctx: ctx, limits: newLimits(o.MemoryBytes, runtime.GOMAXPROCS(0)), committers: map[kafkaproto.TopicID]*committer{},
		lineage: timeline.LineageOf(image.ClusterID(), image.Timeline().ID, image.Timeline().Ancestors),
	}
}

// Wait returns when the service's context has ended and its committers have stopped.
func (s *Service) Wait() {
	<-s.ctx.Done()
	s.mu.Lock() // no later Apply starts a committer
	clear(s.committers)
	s.mu.Unlock()
	s.running.Wait()
}

// Apply starts, wakes and stops committers after a metadata change.
func (s *Service) Apply(image *controller.Image, changes controller.Changes) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	if changes.All {
		for id := range s.committers {
			s.reconcile(image, id)
		}
		for t := range image.Topics() {
			s.reconcile(image, t.ID)
		}
	}
	for _, id := range changes.Topics {
		s.reconcile(image, id)
	}
	for _, resource := range changes.Configs {
		if t, ok := image.Topic(resource.Name); ok && resource.Kind == controller.TopicConfig {
			s.reconcile(image, t.ID)
		} else if id, err := kafkaproto.ParseTopicID(resource.Name); err == nil { // its controller.IcebergState
			s.reconcile(image, id)
		}
	}
}

func (s *Service) reconcile(image *controller.Image, id kafkaproto.TopicID) {
	t, wanted := s.topic(image, id)
	wanted = wanted && committerOf(t.Topic) == s.o.NodeID
	if c := s.committers[id]; c != nil {
		if wanted && c.topic.Load().table == t.table {
			c.update(t)
			return
		}
		c.stop()
		delete(s.committers, id)
	}
	if wanted {
		s.committers[id] = startCommitter(s, t)
	}
}

// topic is the metadata of a topic that has a table.
type topic struct {
	*controller.Topic
	config config.TopicIceberg
	table  table.Identity

	state          controller.IcebergState
	start          []kafkaproto.Offset // of the table, by partition
	parentLocation string              // see icebergstatus.Topic
}

// topic returns false for a topic that does not exist, or has no iceberg.mode.
func (s *Service) topic(image *controller.Image, id kafkaproto.TopicID) (*topic, bool) {
	t, ok := image.TopicByID(id)
	if !ok {
		return nil, false
	}
	c := config.IcebergOf(image.Config(controller.TopicConfig, t.Name))
	if c.Mode == "" {
		return nil, false
	}
	c.CommitInterval = cmp.Or(c.CommitInterval, s.o.Config.Duration("iceberg.commit.interval.ms"))
	state := image.IcebergState(id)
	current := state.Own
	current.Mode = c.Mode
	result := &topic{Topic: t, config: c, state: state}
	if state.TakenOver {
		current = *state.Parent
	} else if state.Parent != nil && state.Parent.Serial == current.Serial && s.o.Warehouse != nil {
		result.parentLocation = s.o.Warehouse.tables.Location(s.identity(image, t, *state.Parent))
	}
	result.table = s.identity(image, t, current)
	result.table.Name = tableName(t.Name, c)
	result.start = current.Start
	return result, true
}

// identity returns the identity of one of a topic's tables. Offsets have a meaning only within one history of one topic, and the mode
// decides the columns.
func (s *Service) identity(image *controller.Image, t *controller.Topic, which controller.IcebergTable) table.Identity {
	root := s.lineage[0]
	if which.Timeline != "" {
		root = timeline.Root(image.ClusterID(), which.Timeline)
	}
	text := fmt.Appendf(nil, "%s %x %d %s", root, t.ID[:], image.Generation(t.ID), which.Mode)
	if which.Serial > 0 {
		text = fmt.Appendf(text, " %d", which.Serial)
	}
	sum := sha256.Sum256(text)
	return table.Identity{Root: root, Topic: t.Name, ID: hex.EncodeToString(sum[:16])}
}

func (s *Service) topicNamed(image *controller.Image, name string) (*topic, bool) {
	t, ok := image.Topic(name)
	if !ok {
		return nil, false
	}
	return s.topic(image, t.ID)
}

func (t *topic) deadLetterTable() table.Identity {
	id := t.table
	id.DeadLetters = true
	return id
}

func (t *topic) binding() controller.BindIcebergTable {
	return controller.BindIcebergTable{Topic: t.ID, Mode: t.config.Mode, Table: t.table.ID}
}

func committerOf(t *controller.Topic) int32 {
	for _, p := range t.Partitions {
		if p.Leader != controller.NoLeader {
			return p.Leader
		}
	}
	return controller.NoLeader
}
