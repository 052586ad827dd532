package telemetry

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/broker"
)

// latencies count how long requests take, by API and stage. They answer for percentiles of the last one or two minutes, as Kafka's metrics do.
// Prometheus' histograms can't: their percentiles are found by whoever reads several scrapes.
type latencies struct {
	byAPI [128]atomic.Pointer[apiLatency] // by key
}

// stage is a part of the way of a request, under the name of Kafka's RequestMetrics.
type stage int

const (
	totalTime  stage = iota
	localTime        // until the handler returns
	remoteTime       // from there until the answer is ready: for acks of other replicas, or for records to fetch
	sendTime         // until the answer is written
	stages
)

type apiLatency struct {
	requests atomic.Uint64
	counts   [stages]bucketCounts
	former   atomic.Pointer[stageCounts] // counts at the turn before the last one; nil: there was none
	last     stageCounts                 // counts at the last turn; the sampler's own
}

// buckets are two for each doubling, from 1 µs on.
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

// turn begins another minute.
func (l *latencies) turn() {
	for i := range l.byAPI {
		of := l.byAPI[i].Load()
		if of == nil {
			continue
		}
		former := of.last
		of.former.Store(&former)
		for s := range of.counts {
			for b := range of.counts[s] {
				of.last[s][b] = of.counts[s][b].Load()
			}
		}
	}
}

// percentile returns the time within which a share of the requests has passed a stage, and how many there were; 0 without any.
func (a *apiLatency) percentile(s stage, share float64) time.Duration {
	var recent, before [buckets]uint64
	if former := a.former.Load(); former != nil {
		before = former[s]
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
