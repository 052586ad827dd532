package compat

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestIcebergIsExactlyOnceUnderFaults injects every fault once, in an order that SEED decides, and repeats that for DURATION.
func TestIcebergIsExactlyOnceUnderFaults(t *testing.T) {
	parallel(t)
	notKafka(t)
	for _, mode := range []string{"schema", "columns", "json", "text"} {
		t.Run(mode, func(t *testing.T) { testIcebergFaults(t, mode) })
	}
}

func testIcebergFaults(t *testing.T, mode string) {
	python := startIcebergDriver(t, "python")
	f := startIcebergFaults(t, mode)
	random := rand.New(rand.NewPCG(runSeed(t, 1), 0))
	load := startIcebergLoad(f.topic, mode, random)
	faults := f.all()
	for end := time.Now().Add(runTime(t, 0)); ; {
		for _, i := range random.Perm(len(faults)) {
			f.awaitProgress(f.cluster.nodes[0])
			began := time.Now()
			faults[i].inject()
			t.Logf("%s: %v", faults[i].name, time.Since(began).Round(time.Millisecond))
		}
		if time.Now().After(end) {
			break
		}
	}
	eventually(t, "merged data files are deleted", f.store.deletedData.Load)
	f.topic.configure("iceberg.snapshot.retention.ms", "3600000") // the final scan may outlast the delete delay
	load.finish()
	f.topic.site.connect(t, python)
	f.topic.check()
	for _, b := range f.cluster.nodes {
		b.alive()
	}
}

type icebergFaults struct {
	t       *testing.T
	cluster *cluster
	store   *mockS3
	topic   *icebergTopic
}

func startIcebergFaults(t *testing.T, mode string) *icebergFaults {
	store := startMockS3(t)
	c := newCluster(t, nil, append([]string{"--set", "iceberg.delete.delay.ms=1000"}, twoInSync...)...)
	registries := freePorts(t, clusterNodes)
	for i, b := range c.nodes {
		b.env = mockS3Environment()
		b.flags = append(icebergFlags(store.url, registries[i]), b.flags...)
	}
	c.start()
	site := &icebergSite{sys: c, catalog: builtInCatalog(c.nodes[0]), registry: "http://" + registries[0]}
	configs := []string{"iceberg.snapshot.retention.ms", "2000"}
	if mode == "columns" {
		configs = append(configs, "iceberg.json.subject", "orders-value")
	}
	return &icebergFaults{t, c, store, site.createTopic(t, "orders", mode, configs...)}
}

type icebergFault struct {
	name   string
	inject func() // fails the test unless the fault has happened
}

func (f *icebergFaults) all() []icebergFault {
	return []icebergFault{
		{"store outage that hides a commit's outcome", func() { f.outageAfter(isTableCommit) }},
		{"store outage that hides a dead-letter commit's outcome", func() { f.outageAfter(isDeadLetterCommit) }},
		{"failed uploads", func() { f.refuse(isDataUpload) }},
		{"failed commits", func() { f.refuse(isTableCommit) }},
		{"failed dead-letter commits", func() { f.refuse(isDeadLetterCommit) }},
		{"lost upload response", func() { f.loseResponse(isDataUpload) }},
		{"lost commit response", func() { f.loseResponse(isTableCommit) }},
		{"committer killed between its two commits", f.killCommitter},
		{"committer paused with a commit in flight", f.pauseCommitter},
		{"leader killed", func() { f.kill(f.otherLeader(), func() {}) }},
		{"leader paused", func() { f.pause(f.otherLeader()) }},
	}
}

func isDataUpload(r *http.Request) bool {
	return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".parquet")
}

func isTableCommit(r *http.Request) bool {
	return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/version-hint.text") && !isDeadLetterCommit(r)
}

func isDeadLetterCommit(r *http.Request) bool {
	return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "-dlq/metadata/version-hint.text")
}

// intercept applies the fault to the store's requests until done.
func (f *icebergFaults) intercept(what string, done func() bool, fault s3Fault) {
	f.store.fault.Store(&fault)
	eventually(f.t, what, done)
	f.store.fault.Store(nil)
}

// refuse fails requests for longer than the broker retries them.
func (f *icebergFaults) refuse(match func(*http.Request) bool) {
	var refused atomic.Bool
	f.intercept("a round fails", f.roundFailsAfter(&refused), func(r *http.Request, _ func() int) bool {
		if match(r) {
			refused.Store(true)
		}
		return !match(r)
	})
}

// outageAfter executes one request, loses its response, and fails all later requests.
func (f *icebergFaults) outageAfter(match func(*http.Request) bool) {
	var down atomic.Bool
	f.intercept("a round fails", f.roundFailsAfter(&down), func(r *http.Request, apply func() int) bool {
		if !down.Load() && match(r) && apply() == http.StatusOK {
			down.Store(true)
		}
		return !down.Load()
	})
}

// roundFailsAfter returns a condition: the brokers count a failed round after the fault has begun.
func (f *icebergFaults) roundFailsAfter(begun *atomic.Bool) func() bool {
	before := f.failedRounds()
	return func() bool {
		now := f.failedRounds()
		if !begun.Load() {
			before = now
		}
		return now > before
	}
}

func (f *icebergFaults) failedRounds() (total int) {
	for _, b := range f.cluster.nodes {
		if _, sample, ok := strings.Cut(b.metricsPage(), `streambus_iceberg_failures_total{topic="orders"}`); ok {
			var n int
			_, err := fmt.Sscan(sample, &n)
			noError(f.t, err)
			total += n
		}
	}
	return total
}

func (f *icebergFaults) loseResponse(match func(*http.Request) bool) {
	var lost atomic.Bool
	f.intercept("a response is lost", lost.Load, func(r *http.Request, apply func() int) bool {
		return !match(r) || apply() != http.StatusOK || lost.Swap(true)
	})
}

// hold delays the next matching request. release executes it and returns its status.
func (f *icebergFaults) hold(match func(*http.Request) bool) (release func() int) {
	return f.holdAfter(match, func() {})
}

// holdAfter is hold for a request that trigger causes.
func (f *icebergFaults) holdAfter(match func(*http.Request) bool, trigger func()) (release func() int) {
	var held atomic.Pointer[func() int]
	ctx, cancel := context.WithCancel(f.t.Context())
	trigger = sync.OnceFunc(trigger)
	f.intercept("a request is in flight", func() bool { trigger(); return held.Load() != nil }, func(r *http.Request, apply func() int) bool {
		if match(r) && held.CompareAndSwap(nil, &apply) {
			<-ctx.Done()
		}
		return true
	})
	return func() int {
		cancel()
		return (*held.Load())()
	}
}

func (f *icebergFaults) killCommitter() {
	leaders, _ := f.cluster.healthy(f.topic.name)
	release := f.hold(isDeadLetterCommit)
	f.kill(leaders[0], func() { release() })
}

func (f *icebergFaults) pauseCommitter() {
	leaders, _ := f.cluster.healthy(f.topic.name)
	release := f.hold(isTableCommit)
	f.pause(leaders[0])
	if status := release(); status != http.StatusPreconditionFailed {
		f.t.Errorf("the store responded to the stale commit with %d, want 412", status)
	}
}

// otherLeader returns a partition leader that is not the committer.
func (f *icebergFaults) otherLeader() (id int32) {
	eventually(f.t, "the partitions have different leaders", func() bool {
		_, err := f.cluster.admin.ElectLeaders(f.t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{f.topic.name: {0: {}, 1: {}, 2: {}}})
		leaders, _ := f.cluster.healthy(f.topic.name)
		id = leaders[1]
		return err == nil && id != leaders[0]
	})
	return id
}

func (f *icebergFaults) kill(id int32, afterFailover func()) {
	f.cluster.node(id).kill9()
	f.awaitFailover(id)
	afterFailover()
	f.cluster.node(id).start()
}

func (f *icebergFaults) pause(id int32) {
	f.cluster.signal(id, syscall.SIGSTOP)
	f.awaitFailover(id)
	f.cluster.signal(id, syscall.SIGCONT)
}

func (f *icebergFaults) awaitFailover(id int32) {
	f.cluster.awaitLeadersOtherThan(id, f.topic.name)
	f.awaitProgress(f.cluster.node(id%clusterNodes + 1))
}

// awaitProgress waits until the table grows, according to that broker's catalog.
func (f *icebergFaults) awaitProgress(b *broker) {
	site := icebergSite{catalog: builtInCatalog(b)}
	first := 0
	eventually(f.t, "the table grows", func() bool {
		records := site.totals(f.t, f.topic.name).Records
		first = cmp.Or(first, records)
		return records > first
	})
}
