package uptimetest

import (
	"context"
	"errors"
	"flag"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/objstore"
)

var (
	seed     = flag.Uint64("seed", 1, "seed of the clock steps and the churn")
	episodes = flag.Int("episodes", 12, "number of times that clocks are wrong, without -short")
)

const (
	// period is the retention of records, offsets, ids and backups.
	period         = 4 * time.Minute
	cycleTime      = period / 4
	backupInterval = period / 8
	// settleTime is the longest life of anything: a tiered record expires, and its object then stays for the backup's retention.
	settleTime = 3 * period
	// backupMargin is how long a backup keeps its rounds beyond its retention, at any settings. A short run ends before that.
	backupMargin = 2 * time.Hour
	maxStep      = 400 * 24 * time.Hour
)

// TestUptime compares the usage of a cluster whose retention has set in with its usage after a series of wrong clocks. The seed determines
// the steps and the churn, but not the scheduling of goroutines.
func TestUptime(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("instrumentation changes the heap, and would make the run take minutes")
	}
	t.Logf("-seed=%d", *seed)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // virtual time leaves little to do in parallel, and waking other threads is costly
	runtime.MemProfileRate = heapSampleBytes
	bubble.Test(t, func(t *testing.T) {
		r := newRun(t)
		r.work(settleTime)
		if !testing.Short() {
			r.work(backupMargin)
		}
		baseline, baselineHeap := r.window()
		r.checkHealthy()
		for _, e := range r.plan() {
			r.runEpisode(e)
		}
		r.work(settleTime)
		final, finalHeap := r.window()
		for _, name := range slices.Sorted(maps.Keys(final)) {
			t.Logf("%-32s %8d, then %8d", name, baseline[name], final[name])
			if final[name] > limit(name, baseline[name]) && (name != backupObjects || !testing.Short()) {
				t.Errorf("%s: no levelling off", name)
			}
		}
		t.Log("the heap has grown most in:", finalHeap.growthSince(baselineHeap))
		r.checkHealthy()
		r.checkRestore()
	})
}

// episode is a time in which some clocks are wrong by the same amount. It begins and ends with a step.
type episode struct {
	members []*member
	offset  time.Duration
}

// plan returns episodes of all four kinds in turn: ahead and behind, on one node and on all.
func (r *run) plan() (plan []episode) {
	count, offsets := *episodes, []time.Duration{90 * time.Second, 6 * time.Hour, maxStep}
	if testing.Short() {
		count = 4
		offsets = offsets[1:] // a job that waits for the clock to catch up does not resume within the run
	}
	for i := range count {
		e := episode{r.cluster.members, offsets[r.rand.IntN(len(offsets))]}
		if i%2 == 1 {
			e.offset = -e.offset
		}
		if i%4 < 2 {
			e.members = e.members[r.rand.IntN(len(e.members)):][:1]
		}
		plan = append(plan, e)
	}
	r.rand.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	return plan
}

func (r *run) runEpisode(e episode) {
	r.t.Logf("after cycle %d, %d clocks are wrong by %v", r.workload.cycles, len(e.members), e.offset)
	for _, step := range []time.Duration{e.offset, -e.offset} {
		time.Sleep(time.Duration(r.rand.Int64N(int64(backupInterval)))) // varies the phase of the periodic jobs
		for _, m := range e.members {
			m.clock.Step(step)
		}
		r.cycle()
	}
}

type run struct {
	t        *testing.T
	rand     *rand.Rand
	buckets  *buckets
	cluster  *cluster
	workload *workload
}

func newRun(t *testing.T) *run {
	r := &run{t: t, rand: rand.New(rand.NewPCG(*seed, 0)), buckets: newBuckets(), cluster: newCluster(t, "127.0.0.1", 3)}
	source := newCluster(t, "127.0.0.2", 1)
	source.start(nil)
	r.cluster.start(r.buckets)
	r.workload = newWorkload(r.cluster, source, r.rand)
	r.cluster.warnings.take() // about the test's settings
	return r
}

// cycle runs the workload once, and waits for the next turn.
func (r *run) cycle() {
	next := time.After(cycleTime)
	r.workload.cycle()
	<-next
	for _, line := range r.cluster.warnings.take() {
		if !strings.Contains(line, "clock") {
			r.t.Errorf("cycle %d: %s", r.workload.cycles, line)
		}
	}
}

func (r *run) work(length time.Duration) {
	for range length / cycleTime {
		r.cycle()
	}
}

// window runs the workload for a period. It returns the peak usage, and the heap at the end.
func (r *run) window() (peak, heap usage) {
	peak = usage{}
	began, requests := time.Now(), r.buckets.requests.Load()
	for range period / cycleTime {
		r.cycle()
		peak.raise(measure(r.cluster, r.buckets))
	}
	peak[requestsPerHour] = int64(float64(r.buckets.requests.Load()-requests) / time.Since(began).Hours())
	heap = liveHeap()
	peak[heapBytes] = heap.sum()
	return peak, heap
}

func (r *run) checkHealthy() {
	report, err := operations.CheckHealth(r.t.Context(), r.cluster.target(), health.Options{})
	check(r.t, err)
	if !report.Healthy {
		r.t.Errorf("cycle %d: the cluster is not healthy: %+v", r.workload.cycles, report.Findings)
	}
}

// checkRestore destroys the cluster, restores three new nodes from the newest restore point, and compares what clients see.
func (r *run) checkRestore() {
	t, w := r.t, r.workload
	retain := []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}} // so that both clusters are read in the same state
	_, err := w.admin.AlterTopicConfigs(t.Context(), retain, slices.Collect(maps.Keys(topics))...)
	check(t, err)
	_, err = kadm.NewClient(w.source).AlterTopicConfigs(t.Context(), retain, mirrorTopic)
	check(t, err)
	r.cycle()
	time.Sleep(2 * backupInterval)
	want := readAll(r.cluster)
	w.checkAcknowledged(want)
	w.close()

	// A restore point that the shutdown writes must not count.
	e := bubble.Env(t)
	catalog, err := backup.Open(t.Context(), r.buckets.store.Store("", objstore.Options{Env: e}), backup.Selection{}, nil)
	check(t, err)
	point, err := catalog.Point(t.Context(), time.Time{})
	check(t, err)
	r.cluster.stop()
	restored := newCluster(t, "127.0.0.3", 3)
	for i, m := range restored.members {
		e.FS = m.disk
		_, err := catalog.Restore(t.Context(), point, backup.Target{Env: e, NodeID: int32(i + 1), Broker: true, Dirs: []string{"data"}})
		check(t, err)
	}
	restored.start(r.buckets)
	got := readAll(restored)
	if !slices.Equal(got.topics, want.topics) || got.committed != want.committed {
		t.Errorf("restored the topics %v and the offset %d, want %v and %d", got.topics, got.committed, want.topics, want.committed)
	}
	for topic, records := range want.records {
		if !maps.Equal(got.records[topic], records) {
			t.Errorf("%s: restored the offsets %v, want %v", topic, slices.Sorted(maps.Keys(got.records[topic])), slices.Sorted(maps.Keys(records)))
		}
	}
}

// contents is what clients see of a cluster.
type contents struct {
	topics    []string
	records   map[string]map[int64]string // committed values, by topic and offset
	committed int64                       // the offset of steadyGroup
}

func readAll(c *cluster) contents {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	defer cancel()
	names := append(slices.Collect(maps.Keys(topics)), mirrorTopic)
	client := c.client(kgo.ConsumeTopics(names...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	got := contents{records: map[string]map[int64]string{}}
	for _, name := range names {
		got.records[name] = map[int64]string{}
	}
	latest := map[string]int64{} // the offset of each key of the compacted topic
	for idle := false; !idle; {
		poll, cancel := context.WithTimeout(ctx, 20*time.Second)
		fetches := client.PollFetches(poll)
		idle = poll.Err() != nil
		cancel()
		if !idle {
			check(c.t, fetches.Err())
		}
		for _, r := range fetches.Records() {
			got.records[r.Topic][r.Offset] = string(r.Value)
			if r.Topic != "compacted" {
				continue
			}
			if replaced, ok := latest[string(r.Key)]; ok { // each cluster's cleaner runs at its own times
				delete(got.records[r.Topic], replaced)
			}
			latest[string(r.Key)] = r.Offset
		}
	}
	admin := kadm.NewClient(client)
	listed, err := admin.ListTopics(ctx)
	check(c.t, err)
	got.topics = listed.Names()
	offsets, err := admin.FetchOffsets(ctx, steadyGroup)
	check(c.t, errors.Join(err, offsets.Error()))
	got.committed = offsets["plain"][0].At
	return got
}

// checkAcknowledged checks that a cluster has only acknowledged records, and all of those that cannot have expired or been compacted.
func (w *workload) checkAcknowledged(c contents) {
	for topic, records := range c.records {
		for offset, got := range records {
			if cycle, ok := w.acknowledged[topic][offset]; !ok || got != value(topic, cycle) {
				w.t.Errorf("%s has %q at offset %d, which was not acknowledged", topic, strings.TrimSpace(got), offset)
			}
		}
		for offset, cycle := range w.acknowledged[topic] {
			if _, ok := records[offset]; !ok && w.cycles-cycle < int(period/cycleTime) {
				w.t.Errorf("%s lacks offset %d of cycle %d", topic, offset, cycle)
			}
		}
	}
}
