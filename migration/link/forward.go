package link

// The connection of a forwarding standby to its source. README.md has the invariants.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// upstream implements gateway.Upstream and forwarding.Source. A node has one, which outlives changes of the link's settings.
type upstream struct {
	s          *Service
	mode       atomic.Pointer[linkMode]
	view       reloaded[sourceView]
	health     atomic.Pointer[brokerHealth] // nil unless the link forwards
	fenced     atomic.Pointer[fencedRoutes]
	versions   reloaded[gateway.Versions]
	topics     reloaded[struct{}] // a load deletes the saved orphans, and creates the missing mirrors and partitions
	pending    atomic.Int64
	deniedAt   monotime.Atomic // see NoteDenied
	lookups    chan struct{}   // semaphore for Mirror
	idleRelays chan *gateway.Client
	clientLedger
}

// linkMode saves parsing the settings for every request.
type linkMode struct {
	of       *controller.Link
	forwards bool
}

func newUpstream(s *Service) *upstream {
	u := &upstream{s: s, clientLedger: clientLedger{now: s.now, maxTransaction: time.Duration(s.Config.Int64("transaction.max.timeout.ms")) * time.Millisecond}}
	u.lookups = make(chan struct{}, maxConcurrentPartitions)
	u.idleRelays = make(chan *gateway.Client, maxIdleRelays)
	u.view.init(u, (*source).readView)
	u.versions.init(u, func(s *source, ctx context.Context) (*gateway.Versions, error) {
		versions, err := s.readVersions(ctx)
		if run := s.runningFor(&s.opened); run != nil && s.Forwarding {
			run.problems.set("forwarding", lines(err))
		}
		return versions, err
	})
	u.topics.init(u, func(s *source, ctx context.Context) (*struct{}, error) {
		p, err := s.planWithoutOrphans(ctx)
		if err != nil {
			return nil, err
		}
		return nil, s.mirrorProtectedTopics(ctx, p.topics)
	})
	return u
}

// Upstream returns the source of a forwarding link, and nil for any other link. It is for package broker.
func (s *Service) Upstream(l *controller.Link) gateway.Upstream {
	mode := s.upstream.mode.Load()
	if mode == nil || mode.of != l {
		mode = &linkMode{l, storedOf(l).Forwarding}
		s.upstream.mode.Store(mode)
	}
	if !mode.forwards {
		return nil
	}
	return s.upstream
}

// with calls do with the running link and a timeout. The context is no client's, because cancelling a request closes a shared connection.
func (u *upstream) with(do func(context.Context, *source) error) error {
	l := u.s.Quorum.Image().Standby()
	if l == nil {
		return errors.New("this cluster is no longer a standby")
	}
	ctx, cancel := context.WithTimeout(context.Background(), nodeTimeout)
	defer cancel()
	_, run, err := u.s.find(ctx, l.Name)
	if err == nil {
		err = run.err
	}
	if err == nil {
		err = do(ctx, run.source)
	}
	if err != nil && u.s.Retrying != nil && u.s.Upstream(l) != nil {
		u.s.Retrying("link_forward", err, "link", l.Name)
	}
	return err
}

// watchUpstream repeats the checks of a forwarding node while it has no clients, so that its problems are current.
func (r *runningLink) watchUpstream(ctx context.Context) {
	defer r.upstream.closeIdleRelays() // they have this link's credentials
	if !r.Forwarding || r.err != nil {
		<-ctx.Done()
		return
	}
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { r.probeBrokers(ctx) })
	for env.Sleep(ctx, r.Env.Clock, metadataInterval) {
		if monotime.Of(r.now()).Sub(r.upstream.deniedAt.Load()) > denialPeriod || r.Quorum.Image().Standby() == nil {
			r.problems.set("denied", nil)
		}
		if r.Quorum.Image().Standby() == nil {
			r.problems.set("forwarding", nil)
			continue
		}
		if r.upstream.versions.get() == nil {
			r.upstream.versions.reload()
		}
		if r.upstream.view.get() == nil {
			r.upstream.view.reload()
		}
	}
}

// Versions implements gateway.Upstream.
func (u *upstream) Versions() (*gateway.Versions, error) {
	return u.awaitVersions(context.Background())
}

// KnownVersions implements forwarding.Source.
func (u *upstream) KnownVersions() *gateway.Versions {
	if u.versions.get() == nil {
		u.awaitBriefly(u.versions.reload())
	}
	return u.versions.get()
}

// OwnsConfig implements forwarding.Source.
func (u *upstream) OwnsConfig(name string) bool { return !isClusterLocalConfig(name) }

// OwnsACL implements forwarding.Source.
func (u *upstream) OwnsACL(a *security.ACL) bool {
	l := u.s.Quorum.Image().Standby()
	if l == nil {
		return false
	}
	_, copied := slices.BinarySearch(l.Seen, hashOfACL(a))
	return copied
}

// awaitVersions succeeds only if this node may change the source for its clients; see readVersions.
func (u *upstream) awaitVersions(ctx context.Context) (*gateway.Versions, error) {
	if v := u.versions.get(); v != nil {
		return v, nil
	}
	select {
	case <-u.versions.reload():
	case <-ctx.Done():
	}
	if v := u.versions.get(); v != nil {
		return v, nil
	}
	return nil, errors.New("cannot forward to the link's source: see `streambus link describe`")
}

// readVersions skips the brokers that do not respond. Without its result a node forwards nothing, so it also checks this node's ACLs.
func (s *source) readVersions(ctx context.Context) (*gateway.Versions, error) {
	if err := s.checkEnforcesACLs(ctx); err != nil {
		return nil, err
	}
	m, err := s.metadata(ctx, []string{})
	if err != nil {
		return nil, err
	}
	var common *gateway.Versions
	var mu sync.Mutex
	if health := s.upstream.health.Load(); health != nil {
		m.Brokers = slices.DeleteFunc(m.Brokers, func(b kmsg.MetadataResponseBroker) bool { return slices.Contains(health.silent, b.NodeID) })
	}
	inParallel(m.Brokers, maxConcurrentPartitions, func(b kmsg.MetadataResponseBroker) {
		req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "streambus", ClientSoftwareVersion: "link", NodeID: -1}
		resp, err := req.RequestWith(ctx, s.client.Broker(int(b.NodeID)))
		if err == nil && resp.ErrorCode == 0 {
			mu.Lock()
			defer mu.Unlock()
			common = intersectVersions(common, resp)
		}
	})
	if common == nil {
		return nil, errors.New("no broker of the source has reported its API versions")
	}
	return common, nil
}

// intersectVersions returns what a broker has in common with others, which may be nil.
func intersectVersions(others *gateway.Versions, resp *kmsg.ApiVersionsResponse) *gateway.Versions {
	v := &gateway.Versions{APIs: map[int16]kmsg.ApiVersionsResponseApiKey{}}
	for _, k := range resp.ApiKeys {
		v.APIs[k.ApiKey] = k
	}
	for _, f := range resp.FinalizedFeatures {
		if f.Name == controller.TransactionVersion {
			v.Transactions = f.MaxVersionLevel
		}
	}
	if others == nil {
		return v
	}
	v.Transactions = min(v.Transactions, others.Transactions)
	for key, k := range maps.Clone(v.APIs) {
		if other, ok := others.APIs[key]; ok {
			v.APIs[key] = kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: max(k.MinVersion, other.MinVersion), MaxVersion: min(k.MaxVersion, other.MaxVersion)}
		} else {
			delete(v.APIs, key)
		}
	}
	return v
}

// Mirror implements gateway.Upstream. It waits only briefly, and the client then asks again.
func (u *upstream) Mirror(topics ...string) {
	select {
	case u.lookups <- struct{}{}:
	default: // the source is slow, and the periodic sync catches up
		return
	}
	done := make(chan struct{})
	go func() {
		defer func() { <-u.lookups }()
		defer close(done)
		_ = u.with(func(ctx context.Context, s *source) error { // with reports the error
			m, err := s.metadata(ctx, topics)
			isNew := func(t kmsg.MetadataResponseTopic) bool {
				return t.ErrorCode == 0 && s.lacksMirror(textOf(t.Topic), t.TopicID)
			}
			if err == nil && slices.ContainsFunc(m.Topics, isNew) {
				<-u.topics.reload()
			}
			return err
		})
	}()
	u.awaitBriefly(done)
}

// lacksMirror is also true if the name still belongs to an orphan.
func (s *source) lacksMirror(topic string, id kafkaproto.TopicID) bool {
	t, ok := s.Quorum.Image().Topic(topic)
	return (!ok || t.MirroredBy() == "" || t.ID != id) && s.topics.selects(topic)
}

// CreateTopics implements gateway.Upstream. It reports a topic as created only once it has a mirror, which a switch then keeps.
func (u *upstream) CreateTopics(req *kmsg.CreateTopicsRequest) (resp *kmsg.CreateTopicsResponse, err error) {
	err = u.with(func(ctx context.Context, s *source) (err error) {
		resp, err = req.RequestWith(ctx, s)
		if err != nil || req.ValidateOnly {
			return err
		}
		return s.retry(ctx, metadataInterval+settleTimeout, func() error { // a mirror may wait for the next sync of ACLs
			for _, t := range resp.Topics {
				if t.ErrorCode == 0 && s.lacksMirror(t.Topic, t.TopicID) {
					<-u.topics.reload()
					return errors.New("the new topic " + t.Topic + " has no mirror")
				}
			}
			return nil
		})
	})
	return resp, err
}

// maxOffsetsAhead limits mirror.ahead.
const maxOffsetsAhead = 64

// withMirror calls do under copier.mu, if this node copies the partition.
func (u *upstream) withMirror(id kafkaproto.TopicPartition, do func(*mirror)) {
	l := u.s.Quorum.Image().Standby()
	if l == nil {
		return
	}
	run := u.s.runningFor(l)
	if run == nil {
		return
	}
	run.copier.mu.Lock()
	defer run.copier.mu.Unlock()
	if m := run.copier.mirrors[id]; m != nil {
		do(m)
	}
}

// NoteAcknowledged implements forwarding.Source.
func (u *upstream) NoteAcknowledged(id kafkaproto.TopicPartition, end kafkaproto.Offset) {
	u.withMirror(id, func(m *mirror) { m.acknowledgedEnd = max(m.acknowledgedEnd, end) })
}

// EndsBefore implements gateway.Upstream.
func (u *upstream) EndsBefore(id kafkaproto.TopicPartition, offset kafkaproto.Offset) (ends bool) {
	u.withMirror(id, func(m *mirror) { ends = m.sourceEndsBefore(offset, u.s.now()) })
	return ends
}

// sourceEndsBefore takes as proof a fetch of the link that was sent after a consumer had first requested the offset.
func (m *mirror) sourceEndsBefore(offset kafkaproto.Offset, now time.Time) bool {
	maps.DeleteFunc(m.ahead, func(_ kafkaproto.Offset, since time.Time) bool { return now.Sub(since) > requestTimeout })
	switch since, known := m.ahead[offset]; {
	case known:
		return offset > m.sourceEnd && m.caughtUp && m.completeTime().After(since)
	case m.ahead == nil || len(m.ahead) >= maxOffsetsAhead:
		m.ahead = map[kafkaproto.Offset]time.Time{}
	}
	m.ahead[offset] = now
	return false
}

// denialPeriod is how long a denial stays a problem of the link. A client that it has stopped does not repeat it.
const denialPeriod = 5 * time.Minute

// NoteDenied implements gateway.Upstream.
func (u *upstream) NoteDenied(api kmsg.Key, err error) {
	l := u.s.Quorum.Image().Standby()
	if l == nil {
		return
	}
	run := u.s.runningFor(l)
	if run == nil {
		return
	}
	u.deniedAt.Store(monotime.Of(u.s.now()))
	began := run.problems.set("denied", []string{fmt.Sprintf("the source has denied a forwarded %s request within %v (%v): "+
		"give the link's user the permissions in docs/live-switch.md", api.Name(), denialPeriod, err)})
	if began {
		u.s.Logger.Warn("the source denied a forwarded request to the link's user", "link", l.Name, "api", api.Name(), "error", err)
	}
}

// AddPending implements gateway.Upstream.
func (u *upstream) AddPending(delta int64) { u.pending.Add(delta) }
