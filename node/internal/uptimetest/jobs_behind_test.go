package uptimetest

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/objstore"
)

// slowJob is a job whose speed is fixed, and the topic that gives it work.
type slowJob struct {
	*run
	job     jobs.Name
	remedy  string
	client  *kgo.Client
	record  kgo.Record
	longAgo time.Time // the timestamp of all records, which must not count as their age
}

func withSlowJob(t *testing.T, job jobs.Name, test func(*slowJob)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see TestUptime
	bubble.Test(t, func(t *testing.T) {
		source := newCluster(t, "127.0.0.2", 1)
		source.start(nil, "log.retention.ms=-1")
		r := &run{t: t, buckets: newBuckets(), cluster: newCluster(t, "127.0.0.1", 1)}
		r.cluster.start(r.buckets, "remote.log.manager.copier.thread.pool.size=1")
		r.workload = newWorkload(r.cluster, source, rand.New(rand.NewPCG(1, 0)))
		test(&slowJob{run: r, job: job, longAgo: time.Now().Add(-24 * time.Hour)})
	})
}

func (s *slowJob) produce(records int) {
	for range records {
		record := s.record
		record.Timestamp = s.longAgo
		check(s.t, s.client.ProduceSync(s.t.Context(), &record).FirstErr())
	}
}

// expect produces records every 20 s. The finding must reach a state within some minutes, and keep it for three more.
func (s *slowJob) expect(when string, records, within int, behind bool) {
	s.t.Helper()
	for step := range 3 * (within + 3) {
		s.produce(records)
		time.Sleep(20 * time.Second)
		report, err := operations.CheckHealth(s.t.Context(), s.cluster.target(), health.Options{})
		check(s.t, err)
		findings := fmt.Sprint(report.Findings)
		found := strings.Contains(findings, fmt.Sprintf("the job %s falls behind", s.job)) && strings.Contains(findings, s.remedy)
		if step >= 3*within && found != behind {
			s.t.Fatalf("%s, the findings after %d s are %s", when, 20*(step+1), findings)
		}
	}
}

// expectReportOnlyWhileTooSlow needs a job that handles four records in 20 s.
func (s *slowJob) expectReportOnlyWhileTooSlow() {
	s.expect("with little traffic", 2, 0, false)
	s.produce(60)
	s.expect("while the job works off a backlog", 2, 0, false)
	s.expect("with twice the traffic that it can handle", 8, 4, true)
	s.expect("while it catches up", 1, 4, false)
}

func TestHealthReportsUploadsThatFallBehind(t *testing.T) {
	withSlowJob(t, jobs.TierUpload, func(s *slowJob) {
		s.workload.createTopic(s.workload.client, "busy", 1, 1, "remote.storage.enable=true", "retention.ms=-1", "internal.segment.bytes=10000", "packing.enable=false")
		s.buckets.store.SetFaults(func(call, name string) (f objstore.Fault) {
			if call == "put" && strings.Contains(name, "/0/0000") {
				f.Delay = 5 * time.Second // for each record
			}
			return f
		})
		s.client = s.workload.client
		s.record = kgo.Record{Topic: "busy", Value: make([]byte, 8000)}
		s.remedy = "remote.log.manager.copier.thread.pool.size"
		s.expectReportOnlyWhileTooSlow()
	})
}

func TestHealthReportsLinkThatFallsBehind(t *testing.T) {
	withSlowJob(t, jobs.Link, func(s *slowJob) {
		const recordBytes = 100_000
		source := s.workload.source.OptValue(kgo.SeedBrokers).([]string)
		_, err := operations.AskLink(s.t.Context(), s.cluster.target(), operations.LinkRequest{
			Op: "create", Name: "source", Mode: "readable", Force: true, Source: &operations.LinkAccess{Bootstrap: source},
			Settings: operations.LinkSettings{Readable: true, Bandwidth: recordBytes / 5},
		})
		check(s.t, err)
		s.client = s.workload.source
		s.record = kgo.Record{Topic: mirrorTopic, Value: make([]byte, recordBytes)}
		s.remedy = "--bandwidth"
		s.expectReportOnlyWhileTooSlow()
	})
}
