package lag

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// timeout limits how long a sample waits for coordinators, and then for other nodes.
const timeout = 2 * time.Second

// refreshInterval is how long the result for a partition with unread records is reused while neither its offset nor its end changes.
// Retention and compaction change neither.
const refreshInterval = 30 * time.Second

// Options are the parts of a Sampler. All but Coordinator, Shares and MemoryBytes are required.
type Options struct {
	Clock  env.Clock
	NodeID int32
	Image  func() *controller.Image
	// Groups gives an input to all group coordinators of this node (coordinator.Host.Each).
	Groups func(input any, done func(results []any, err error))
	// Coordinator gives an input to the coordinator of one partition of __consumer_offsets (coordinator.Host.Submit). With it, a coordinator that
	// does not respond cannot prevent a sample.
	Coordinator func(partition int32, input any, done func(result any, err error))
	// Partition finds a partition of this node (partition.Manager.Partition).
	Partition func(kafkaproto.TopicPartition) (*partition.Partition, error)
	// Ask sends a request to another node.
	Ask func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	// Shares sends a request to a share coordinator (persister.Persister.Ask).
	Shares func(key shares.Key, input any, done func(result any, err error))
	// MemoryBytes limits the memory for diagnoses, unless it is 0.
	MemoryBytes int64
}

// Sampler takes samples.
type Sampler struct {
	o        Options
	last     atomic.Pointer[Sample]
	requests chan chan struct{} // from Fresh to Run, which closes each
	memos    memoStore

	// Only the goroutine that takes samples uses the remaining fields.
	histories   map[string]*diagnosis.History
	sentMemos   map[string]bool // groups whose last memo was not empty
	refreshedAt time.Time
}

// New makes a Sampler with an empty sample.
func New(o Options) *Sampler {
	s := &Sampler{o: o, requests: make(chan chan struct{}), memos: memoStore{byGroup: map[string]receivedMemo{}}}
	s.last.Store(&Sample{})
	return s
}

// Last returns the newest sample.
func (s *Sampler) Last() *Sample { return s.last.Load() }

// Take takes a sample. Without Options.Coordinator, the last one stays while a coordinator is loading or does not respond in time. Calls
// must not overlap.
func (s *Sampler) Take(ctx context.Context) {
	results, ok := s.queryCoordinators(ctx)
	var retained []groups.GroupOverview
	if !ok {
		if s.o.Coordinator == nil {
			return
		}
		results, retained = s.queryEachCoordinator(ctx)
	}
	now, image := s.o.Clock.Now(), s.o.Image()
	next := &Sample{At: now, Incomplete: !ok}
	all := next.addGroups(image, s.Last(), results, retained)
	s.memos.expire(now)
	next.Skipped = s.observe(image, all, now)
	q := queries{byLeader: map[int32][]query{}, refresh: now.Sub(s.refreshedAt) >= refreshInterval}
	if q.refresh {
		s.refreshedAt = now
	}
	s.queryShares(ctx, image, all, q.refresh)
	for i := range all {
		q.add(image, &all[i])
	}
	s.queryLeaders(ctx, &q)
	for i := range all {
		for _, t := range all[i].Topics {
			for j := range t.Partitions {
				t.Partitions[j].boundAge(now)
			}
		}
		all[i].diagnose(image, now)
	}
	s.last.Store(next)
}

// addGroups adds the groups of the coordinators' results, and those that are retained from the last sample.
func (s *Sample) addGroups(image *controller.Image, before *Sample, results []any, retained []groups.GroupOverview) []observed {
	overviews := map[string]*groups.GroupOverview{}
	for _, result := range results {
		overview, _ := result.([]groups.GroupOverview)
		for i := range overview {
			overviews[overview[i].Group] = &overview[i]
			s.Groups = append(s.Groups, groupOf(image, &overview[i]))
		}
	}
	for i := range retained {
		s.Groups = append(s.Groups, groupOf(image, &retained[i]))
	}
	slices.SortFunc(s.Groups, func(a, b Group) int { return cmp.Compare(a.Name, b.Name) })
	all := make([]observed, len(s.Groups))
	for i := range s.Groups {
		g := &s.Groups[i]
		all[i] = observed{Group: g, before: before.Group(g.Name), overview: overviews[g.Name]}
	}
	return all
}

// queryCoordinators returns the overviews from this node's group coordinators, or false if one fails or times out.
func (s *Sampler) queryCoordinators(ctx context.Context) ([]any, bool) {
	type response struct {
		results []any
		err     error
	}
	done := make(chan response, 1)
	s.o.Groups(groups.Overview{}, func(results []any, err error) { done <- response{results, err} })
	timer := s.o.Clock.NewTimer(timeout)
	defer timer.Stop()
	select {
	case t := <-done:
		return t.results, t.err == nil
	case <-timer.C():
	case <-ctx.Done():
	}
	return nil, false
}

// groupOf converts a coordinator's overview, omitting deleted topics.
func groupOf(image *controller.Image, from *groups.GroupOverview) Group {
	g := Group{Name: from.Group, Type: from.Type, State: from.State, Members: from.Members, Topics: make([]Topic, 0, len(from.Topics))}
	for i := range from.Topics {
		t := &from.Topics[i]
		existing, ok := image.Topic(t.Topic)
		if !ok || t.TopicID != (kafkaproto.TopicID{}) && t.TopicID != existing.ID {
			continue
		}
		topic := Topic{Name: t.Topic, Partitions: make([]Partition, 0, len(t.Partitions))}
		for _, p := range t.Partitions {
			if int(p.Partition) < len(existing.Partitions) {
				topic.Partitions = append(topic.Partitions, Partition{
					ID: p.Partition, Committed: p.Offset, End: kafkaproto.NoOffset, Since: kafkaproto.NoTimestamp, commitTime: p.CommitTime,
				})
			}
		}
		topic.Uncommitted = len(existing.Partitions) - len(topic.Partitions)
		g.Topics = append(g.Topics, topic)
	}
	return g
}

// queryLeaders queries all leaders concurrently.
func (s *Sampler) queryLeaders(ctx context.Context, q *queries) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	for node, of := range q.byLeader {
		if node != s.o.NodeID && node != controller.NoLeader {
			wg.Go(func() { s.queryRemote(ctx, node, of) })
		}
	}
	s.queryLocal(q.byLeader[s.o.NodeID])
	wg.Wait()
}
