package telemetry

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/broker"
)

// latencies holds request latency histograms by API and stage. They provide percentiles over the last one to two minutes, as Kafka's
// metrics do. Prometheus histograms cannot: their percentiles are computed at query time, from several scrapes.
type latencies struct {
	byAPI [128]atomic.Pointer[apiLatency] // by key
}

// stage is a phase of request processing, named as in Kafka's RequestMetrics.
type stage int

const (
	totalTime  stage = iota
	localTime        // until the handler returns
	remoteTime       // from then until the response is ready: waiting for replica acks, or for records to fetch
	sendTime         // until the response is written
	stages
)

type apiLatency struct {
	requests atomic.Uint64
	counts   [stages]bucketCounts
	baseline atomic.Pointer[stageCounts] // counts at the rotation before the last; nil: no rotation yet
	last     stageCounts                 // counts at the last rotation; used only by the sampling goroutine
}

// buckets is the number of histogram buckets: two per doubling, starting at 1 µs.
const buckets = 72

type bucketCounts [buckets]atomic.Uint64

type stageCounts [stages][buckets]uint64

func bucketOf(d time.Duration) int {
	us := uint64(max(d.Microseconds(), 1))
	n := bits.Len64(us)
	half := 0
	if n > 1 {
		half = int(us >> (n - 2) & 1)
	}
	return min(2*(n-1)+half, buckets-1)
}

// upperBound is the time that ends a bucket.
func upperBound(bucket int) time.Duration {
	us := uint64(1) << (bucket / 2)
	if bucket%2 == 0 {
		return time.Duration(us+us/2) * time.Microsecond
	}
	return time.Duration(2*us) * time.Microsecond
}

func (l *latencies) observe(e *broker.RequestEvent) {
	if e.Key < 0 || int(e.Key) >= fetchConsumer {
		return
	}
	l.add(int(e.Key), e)
	switch {
	case e.Key != 1:
	case e.FromFollower:
		l.add(fetchFollower, e)
	default:
		l.add(fetchConsumer, e)
	}
}

func (l *latencies) add(key int, e *broker.RequestEvent) {
	of := l.byAPI[key].Load()
	if of == nil {
		l.byAPI[key].CompareAndSwap(nil, new(apiLatency))
		of = l.byAPI[key].Load()
	}
	of.requests.Add(1)
	for s, d := range [stages]time.Duration{e.Total, e.Local, e.Handling - e.Local, e.Total - e.Handling} {
		of.counts[s][bucketOf(d)].Add(1)
	}
}

// rotate starts a new one-minute window.
func (l *latencies) rotate() {
	for i := range l.byAPI {
		of := l.byAPI[i].Load()
		if of == nil {
			continue
		}
		baseline := of.last
		of.baseline.Store(&baseline)
		for s := range of.counts {
			for b := range of.counts[s] {
				of.last[s][b] = of.counts[s][b].Load()
			}
		}
	}
}

// percentile returns a stage's latency at the quantile share, or 0 if there were no recent requests.
func (a *apiLatency) percentile(s stage, share float64) time.Duration {
	var recent, before [buckets]uint64
	if baseline := a.baseline.Load(); baseline != nil {
		before = baseline[s]
	}
	total := uint64(0)
	for b := range recent {
		recent[b] = a.counts[s][b].Load() - before[b]
		total += recent[b]
	}
	if total == 0 {
		return 0
	}
	left := uint64(share * float64(total))
	for b, n := range recent {
		if n > left {
			return upperBound(b)
		}
		left -= n
	}
	return upperBound(buckets - 1)
}
