package uptimetest

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/objstore"
)

// hang says how a job is stopped. It has either a call or a function.
type hang struct {
	// The store never responds to these requests.
	call, name string
	// The goroutine that reads the clock within this function blocks. It raises no error at all.
	function string
	// work gives the job something to do, beyond a record for each topic in every minute. It may be nil.
	work func(*workload)
}

var hangs = map[jobs.Name]hang{
	jobs.Backup:        {function: "backup.(*Writer).Run"},
	jobs.BackupSweep:   {call: "get", name: "/backup/sweep.json"},
	jobs.BackupAudit:   {call: "list", name: "/backup/data/"},
	jobs.TierUpload:    {call: "put", name: "/0/0000"},
	jobs.TierManifest:  {call: "put", name: "/0/manifest"},
	jobs.TierSweep:     {call: "delete", name: "/log/"},
	jobs.TierAudit:     {call: "list", name: "/log/"},
	jobs.DisklessMerge: {function: "diskless.(*merger).writeObject", work: (*workload).fillDisklessRound},
	jobs.DisklessSweep: {call: "delete", name: "/wal/"},
	jobs.DisklessAudit: {call: "list", name: "/wal/"},
	jobs.Iceberg:       {function: "iceberg.(*committer).run"},
	jobs.Link:          {function: "link.(*fetcher).fetch"},
	jobs.Retention:     {function: "log.(*maintenance).retainIfDue"},
	jobs.Reclamation:   {function: "log.(*cleaner).startWorkers"}, // on the goroutine that picks the steps
	jobs.Sorting:       {function: "log.(*cleaner).startWorkers"},
	jobs.Cleaner:       {function: "log.(*cleaner).due"},
	jobs.Scrubber:      {function: "log.(*scrubber).run"},
	jobs.ReplicaCheck:  {function: "replicacheck.(*Service).runBackground"},
}

// hangingClock blocks the direct callers of Now in one function.
type hangingClock struct {
	env.Clock
	hung *atomic.Pointer[hungFunction]
}

type hungFunction struct {
	name     string
	released chan struct{}
}

func (c hangingClock) Now() time.Time {
	if hung := c.hung.Load(); hung != nil {
		var callers [4]uintptr // a wrapper of the clock, and a helper, may lie between
		frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
		for more := true; more; {
			var frame runtime.Frame
			frame, more = frames.Next()
			if strings.HasSuffix(frame.Function, hung.name) {
				<-hung.released
			} else if !strings.HasSuffix(frame.Function, ".Now") && !strings.HasSuffix(frame.Function, ".now") {
				break
			}
		}
	}
	return c.Clock.Now()
}

// TestHealthNamesEachJobThatHangs runs one node with all features, and a source for its link.
func TestHealthNamesEachJobThatHangs(t *testing.T) {
	if invariants.Instrumented && testing.Short() {
		t.Skip("instrumentation would make the run take minutes")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see TestUptime
	bubble.Test(t, func(t *testing.T) {
		source := newCluster(t, "127.0.0.2", 1)
		source.start(nil)
		r := &run{t: t, buckets: newBuckets(), cluster: newCluster(t, "127.0.0.1", 1)}
		r.cluster.start(r.buckets, "node.memory.bytes=1073741824", "diskless.cache.bytes=67108864") // for the smallest rounds
		r.workload = newWorkload(r.cluster, source, rand.New(rand.NewPCG(1, 0)))
		for _, job := range jobs.All {
			h, ok := hangs[job]
			if !ok {
				t.Fatalf("the test does not hang the job %s", job)
			}
			r.awaitHealth(fmt.Sprint("before ", job, " hangs"), func(report *operations.HealthReport) bool { return report.Healthy })
			resume := r.hang(h)
			named := fmt.Sprintf("the job %s ", job)
			began := time.Now()
			if h.work != nil {
				h.work(r.workload)
			}
			r.awaitHealth(fmt.Sprint("while ", job, " hangs"), func(report *operations.HealthReport) bool {
				return !report.Healthy && strings.Contains(fmt.Sprint(report.Findings), named)
			})
			if took := time.Since(began); took < jobs.Timeout {
				t.Errorf("%s is reported after %v", job, took)
			}
			resume()
		}
		r.awaitHealth("at the end", func(report *operations.HealthReport) bool { return report.Healthy })
		for idle := time.Duration(0); idle < 2*settleTime; idle += jobs.Timeout / 2 {
			time.Sleep(jobs.Timeout / 2)
			r.checkHealthy()
		}
	})
}

func (r *run) hang(h hang) (resume func()) {
	hung := &hungFunction{h.function, make(chan struct{})}
	if h.function != "" {
		r.cluster.hung.Store(hung)
	}
	r.buckets.store.SetFaults(func(call, name string) (f objstore.Fault) {
		if call == h.call && strings.Contains(name, h.name) {
			<-hung.released
		}
		return f
	})
	resume = sync.OnceFunc(func() {
		r.cluster.hung.Store(nil)
		close(hung.released)
	})
	r.t.Cleanup(resume)
	return resume
}

// awaitHealth writes to every topic once a minute, until a report is accepted.
func (r *run) awaitHealth(when string, accept func(*operations.HealthReport) bool) {
	const timeout = 45 * time.Minute
	w := r.workload
	for began := time.Now(); ; time.Sleep(time.Minute) {
		w.cycles++
		for _, topic := range []string{"tiered", "diskless", "table", "compacted"} {
			w.produce(r.t.Context(), w.client, topic)
		}
		w.produce(r.t.Context(), w.source, mirrorTopic)
		report, err := operations.CheckHealth(r.t.Context(), r.cluster.target(), health.Options{})
		check(r.t, err)
		if accept(report) {
			r.t.Logf("%s: %v", when, time.Since(began).Round(time.Minute))
			return
		}
		if time.Since(began) > timeout {
			r.t.Fatalf("%s, health has had these findings for %v: %+v", when, timeout, report.Findings)
		}
	}
}

// fillDisklessRound writes enough to one partition that the records of a quiet one are merged.
func (w *workload) fillDisklessRound() {
	const topic, recordBytes, roundBytes = "bulk", 900 << 10, 64 << 20
	ctx := w.t.Context()
	w.createTopic(w.client, topic, 2, 1, "diskless.enable=true")
	w.produce(ctx, w.client, topic)
	time.Sleep(5 * time.Second) // until the leader has offered the record to the merger
	records := make([]*kgo.Record, roundBytes/recordBytes+2)
	value := make([]byte, recordBytes)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: 1, Value: value}
	}
	check(w.t, w.client.ProduceSync(ctx, records...).FirstErr())
	time.Sleep(5 * time.Second)
	_, err := kadm.NewClient(w.client).DeleteTopic(ctx, topic)
	check(w.t, err)
}
