package lag

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// timeout limits how long a sample waits for coordinators, and then for other nodes.
const timeout = 2 * time.Second

// Options are the parts of a Sampler. All but Shares and MemoryBytes are required.
type Options struct {
	Clock  env.Clock
	NodeID int32
	Config *config.Config
	Image  func() *controller.Image
	// Coordinator gives an input to the coordinator of one partition of __consumer_offsets (coordinator.Host.Submit).
	Coordinator func(partition int32, input any, done func(result any, err error))
	// Partition finds a partition of this node (partition.Manager.Partition).
	Partition func(kafkaproto.TopicPartition) (*partition.Partition, error)
	// Ask sends a request to another node.
	Ask func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	// Shares sends a request to a share coordinator (persister.Persister.Ask).
	Shares func(key shares.Key, input any, done func(result any, err error))
	// KeyQueues describes an ordered share partition of this node (leader.Leader.KeyQueues).
	KeyQueues func(key shares.Key, limit int) keyqueues.LookAhead
	// MemoryBytes limits the memory for partitions without a committed offset, unless it is 0.
	MemoryBytes int64
}

// Sampler takes samples.
type Sampler struct {
	o        Options
	last     atomic.Pointer[Sample]
	requests chan chan struct{} // from Fresh to Run, which closes each

	sharesRefreshedAt time.Time // only for the goroutine that takes samples
}

// New makes a Sampler with an empty sample.
func New(o Options) *Sampler {
	s := &Sampler{o: o, requests: make(chan chan struct{})}
	s.last.Store(&Sample{})
	return s
}

// Last returns the newest sample.
func (s *Sampler) Last() *Sample { return s.last.Load() }

// Take takes a sample. Calls must not overlap.
func (s *Sampler) Take(ctx context.Context) {
	overviews, retained, complete := s.queryCoordinators(ctx)
	image := s.o.Image()
	next := &Sample{At: s.o.Clock.Now(), Incomplete: !complete, logs: map[kafkaproto.TopicID][]Log{}}
	b := builder{image: image, config: s.o.Config, last: s.Last(), next: next, remaining: math.MaxInt64}
	if s.o.MemoryBytes > 0 {
		b.remaining = s.o.MemoryBytes / bytesPerPartition
	}
	b.addGroups(overviews, retained)
	s.queryShares(ctx, next)
	s.queryLeaders(ctx, image, planQueries(next), monotime.Of(next.At))
	for i := range next.Groups {
		next.Groups[i].Observe(next.At)
	}
	s.last.Store(next)
}
