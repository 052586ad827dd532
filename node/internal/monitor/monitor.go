// Package monitor collects the input of the health model (package health). Any node can do so, with or without a
// quorum: it combines its own copy of the metadata with the status that each node returns over the cluster listener.
// Nothing is written to disk, and every wait is bounded.
//
// monitor.go assembles the snapshot, remote.go exchanges statuses, local.go collects this node's status, progress.go
// and jobs.go detect offsets and jobs that do not advance, unserved.go finds leaders that cannot serve, and probes.go has the checks of the
// unauthenticated HTTP endpoints. production.go evaluates the production checklist on a snapshot that includes each node's own checks.
package monitor

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node/internal/liveness"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

const (
	statusTimeout   = 3 * time.Second // for one node's status
	metadataTimeout = time.Second     // for applying the metadata that another node already has
	// minInterval is the minimum time between two collections, which bounds the load that callers can cause.
	minInterval = 100 * time.Millisecond
	// A scrape reuses a snapshot up to scrapeReuse old. It waits scrapeWait for a new one, then settles for one up to scrapeMaxAge old.
	scrapeReuse  = 5 * time.Second
	scrapeWait   = 500 * time.Millisecond
	scrapeMaxAge = 5 * time.Minute
)

// Options are the parts of a node that a Monitor reads.
type Options struct {
	Clock  env.Clock
	Config *config.Config
	NodeID int32
	Quorum *quorum.Quorum
	Store  *objstore.Store // may be nil
	// The remaining fields are nil on a dedicated controller.
	Peers      *interbroker.Pool
	Partitions *partition.Manager
	Liveness   *liveness.Monitor
}

// Monitor serves health requests. Concurrent requests share one collection.
type Monitor struct {
	Local *Local

	o        Options
	ctx      context.Context
	caughtUp atomic.Bool // CaughtUp has succeeded since startup

	brief, withProduction snapshots

	storeReads       coalesce.Group // so a hung mount blocks only one goroutine
	lastVerification atomic.Pointer[health.StoreVerification]
}

// snapshots collects one kind of snapshot.
type snapshots struct {
	collections coalesce.Group
	last        atomic.Pointer[productionInput]
}

// New returns a Monitor that works until ctx ends. Only its Local may be used before Connect.
func New(ctx context.Context, version string, now time.Time) *Monitor {
	m := &Monitor{Local: newLocal(ctx, version, now), ctx: ctx}
	spawn := func(f func()) { go f() }
	m.brief.collections = coalesce.Group{Work: func() { m.collect(&m.brief, false) }, Go: spawn}
	m.withProduction.collections = coalesce.Group{Work: func() { m.collect(&m.withProduction, true) }, Go: spawn}
	m.storeReads = coalesce.Group{Work: m.readStoreVerification, Go: spawn}
	return m
}

// Connect gives the Monitor access to the cluster.
func (m *Monitor) Connect(o Options) { m.o = o }

// Report evaluates a snapshot that is collected after the call.
func (m *Monitor) Report(ctx context.Context, o health.Options) (*health.Report, error) {
	c, err := m.snapshot(ctx, health.ClusterChecks, o)
	if err != nil {
		return nil, err
	}
	return health.Evaluate(c, o), nil
}

// CheckRestart runs the rolling-restart check on a snapshot that is collected after the call.
func (m *Monitor) CheckRestart(ctx context.Context, node int32, o health.Options) (*health.Restart, error) {
	c, err := m.snapshot(ctx, health.RestartChecks, o)
	if err != nil {
		return nil, err
	}
	r, err := health.CheckRestart(c, node, o)
	if err != nil {
		return nil, kafkaproto.ErrBrokerIDNotRegistered.With("%w", err)
	}
	return r, nil
}

// UnfinishedImports returns the running nodes that still have the files for `import back`.
func (m *Monitor) UnfinishedImports(ctx context.Context) ([]int32, error) {
	c, err := m.snapshot(ctx, nil, health.Options{})
	if err != nil {
		return nil, err
	}
	return unfinishedImports(c), nil
}

func unfinishedImports(c *health.Cluster) (nodes []int32) {
	for i := range c.Nodes {
		if c.Nodes[i].CanGoBack {
			nodes = append(nodes, c.Nodes[i].ID)
		}
	}
	return nodes
}

// LocalStatus returns the status of this node.
func (m *Monitor) LocalStatus(ctx context.Context) health.NodeStatus { return m.Local.Status(ctx) }

// Recent returns a report for a metrics scrape, which must not wait for unreachable nodes. It is nil if no recent snapshot exists yet.
func (m *Monitor) Recent() *health.Report {
	within := func(age time.Duration) bool {
		last := m.brief.last.Load()
		return last != nil && m.o.Clock.Now().Sub(last.collectedAt) < age
	}
	if !within(scrapeReuse) {
		ctx, cancel := context.WithTimeout(m.ctx, scrapeWait)
		defer cancel()
		m.brief.collections.Wait(ctx)
	}
	if !within(scrapeMaxAge) {
		return nil
	}
	return health.Evaluate(m.brief.last.Load().cluster, health.Options{})
}

func (m *Monitor) snapshot(ctx context.Context, checks []*health.Check, o health.Options) (*health.Cluster, error) {
	if err := health.ValidateNames(checks, o.Ignore); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	in, err := m.await(ctx, &m.brief)
	if err != nil {
		return nil, err
	}
	return in.cluster, nil
}

// await returns a snapshot that is collected after the call.
func (m *Monitor) await(ctx context.Context, s *snapshots) (*productionInput, error) {
	s.collections.Wait(ctx)
	if m.ctx.Err() != nil {
		return nil, kafkaproto.ErrBrokerNotAvailable.With("node %d is stopping", m.o.NodeID)
	}
	return s.last.Load(), ctx.Err()
}

// collect takes a snapshot. It reads the metadata last, and waits until that is as new as any node's, because older
// metadata could list a broker in ISRs that it left when it restarted.
func (m *Monitor) collect(into *snapshots, withProduction bool) {
	if last := into.last.Load(); last != nil {
		env.Sleep(m.ctx, m.o.Clock, min(minInterval, minInterval-m.o.Clock.Now().Sub(last.collectedAt)))
	}
	if m.ctx.Err() != nil {
		return
	}
	var (
		state     controller.QuorumState
		quorumErr error
		verified  *health.StoreVerification
		described sync.WaitGroup
	)
	described.Go(func() { state, quorumErr = m.o.Quorum.Describe() })
	described.Go(func() { verified = m.storeVerification() })
	statuses := map[int32]*response{}
	members := m.o.Quorum.Members()
	m.addStatuses(statuses, members, m.o.Quorum.Image(), withProduction)
	described.Wait()
	for _, v := range state.Voters {
		members[v.ID] = true
	}
	var newest uint64
	for _, s := range statuses {
		newest = max(newest, s.status.MetadataIndex)
	}
	image := m.awaitMetadata(newest)
	m.addStatuses(statuses, members, image, withProduction)

	c := fromImage(image, m.o.Config)
	c.Now = m.o.Clock.Now().UTC()
	c.StoreVerification = verified
	c.MetadataStale = image.LastIndex() < newest
	if quorumErr == nil {
		c.Controller = state.LeaderID
	}
	checklist := &productionInput{cluster: c, collectedAt: m.o.Clock.Now(), nodes: map[int32]*production.Node{}, configs: image.Config}
	c.ClockOffsets = map[int32]health.ClockOffset{}
	for _, id := range slices.Sorted(maps.Keys(statuses)) {
		if offset := statuses[id].clock; offset != nil {
			c.ClockOffsets[id] = *offset
		}
		checklist.nodes[id] = statuses[id].production
		s := &statuses[id].status
		s.ID = id
		s.Voter = members[id]
		s.VoterLagging = voterLagging(&state, id)
		addRegistration(&s.Node, image)
		c.Nodes = append(c.Nodes, *s)
	}
	if len(unfinishedImports(c)) > 0 { // the rollback needs Kafka's levels
		c.Features = slices.DeleteFunc(c.Features, func(f health.Feature) bool { return f.Name != controller.StreambusVersion })
	}
	into.last.Store(checklist)
}

// addStatuses concurrently requests the status of each quorum member and registered broker that is not in statuses yet.
func (m *Monitor) addStatuses(statuses map[int32]*response, members map[int32]bool, image *controller.Image, withProduction bool) {
	ids := slices.Collect(maps.Keys(members))
	for b := range image.Brokers() {
		ids = append(ids, b.ID)
	}
	var requests sync.WaitGroup
	for _, id := range ids {
		if statuses[id] == nil {
			s := new(response)
			statuses[id] = s
			requests.Go(func() { *s = m.status(id, withProduction) })
		}
	}
	requests.Wait()
}

func (m *Monitor) awaitMetadata(index uint64) *controller.Image {
	ctx, cancel := context.WithTimeout(m.ctx, metadataTimeout+m.o.Quorum.RoundTrip())
	defer cancel()
	_ = m.o.Quorum.Await(ctx, func(image *controller.Image) bool { return image.LastIndex() >= index }) // an older image has to do
	return m.o.Quorum.Image()
}

// voterLagging reports whether a voter has not fetched, or not caught up, for health.MaxVoterLag. It compares only
// times from the leader's clock.
func voterLagging(state *controller.QuorumState, id int32) bool {
	find := func(id int32) int {
		return slices.IndexFunc(state.Voters, func(v controller.QuorumMember) bool { return v.ID == id })
	}
	i, leader := find(id), find(state.LeaderID)
	if i < 0 || leader < 0 {
		return false
	}
	v := state.Voters[i]
	limit := state.Voters[leader].LastFetch.Add(-health.MaxVoterLag)
	return v.LastFetch.Before(limit) || v.LogEndOffset < state.HighWatermark && v.LastCaughtUp.Before(limit)
}

func addRegistration(n *health.Node, image *controller.Image) {
	b, ok := image.Broker(n.ID)
	if !ok {
		return
	}
	n.Broker = true
	n.Fenced = !b.Active()
	if image.DrainedBrokers()[n.ID] {
		n.Drain = "replicas"
	} else if image.TakesNoLeaders(n.ID) {
		n.Drain = "leaders"
	}
}

// fromImage returns a snapshot with the topics and features of an image, and neither nodes nor a controller.
func fromImage(image *controller.Image, defaults *config.Config) *health.Cluster {
	c := &health.Cluster{ID: image.ClusterID(), Controller: health.NoNode, Topics: make([]health.Topic, 0, image.NumTopics())}
	rules := controller.Defaults{
		MinInSyncReplicas: image.MinISR("", defaults), UncleanElection: defaults.Bool("unclean.leader.election.enable"),
		TrustCrashedReplicas: defaults.Bool(controller.TrustCrashedReplicas),
	}
	for t := range image.Topics() {
		topic := health.Topic{Name: t.Name, Partitions: make([]health.Partition, len(t.Partitions))}
		topic.MinISR = image.MinISR(t.Name, defaults)
		for i, p := range t.Partitions {
			topic.Partitions[i] = health.Partition{ID: int32(p.ID), Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR, Adding: p.Adding, Removing: p.Removing}
			topic.Partitions[i].History = p.ISRHistory()
			topic.Partitions[i].Slow = controller.SlowReplicas{Image: image}.Of(t.ID, p)
		}
		addElections(&topic, t, image, rules)
		addAdaptiveFlushing(&topic, t, image, defaults)
		c.Topics = append(c.Topics, topic)
	}
	for _, f := range controller.SupportedFeatures() {
		c.Features = append(c.Features, health.Feature{Name: f.Name, Level: image.Features()[f.Name], Max: f.Max})
	}
	return c
}
