package telemetry

import (
	"sync/atomic"

	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
)

// monotonicTotal accumulates the increments of per-topic counters. Adding up the counters at each scrape would be wrong: the sum would
// decrease when a topic is removed or gets its own series, and Prometheus treats a decrease as a counter reset.
type monotonicTotal struct {
	exists func(topic string) bool // somewhere in the cluster; nil: unknown
	before map[string]*topicCounts // at the last scrape
	sum    topicCounts
}

// topicCounts are the counters of a topic: first those of its traffic, then those of the object store.
type topicCounts [trafficCounts + storeCounts]uint64

const trafficCounts, storeCounts = 11, 8

func countersOf(t *partition.TopicTraffic) [trafficCounts]*uint64 {
	return [...]*uint64{
		&t.MessagesIn, &t.BytesIn, &t.BytesRejected, &t.BytesOut, &t.ReplicationBytesIn, &t.ReplicationBytesOut,
		&t.ProduceRequests, &t.FailedProduceRequests, &t.FetchRequests, &t.FailedFetchRequests, &t.PackingSavedBytes,
	}
}

func storeCountersOf(t *remotelog.Traffic) [storeCounts]*atomic.Uint64 {
	return [...]*atomic.Uint64{
		&t.Copies, &t.FailedCopies, &t.CopiedBytes, &t.Fetches, &t.FailedFetches, &t.FetchedBytes, &t.Deletes, &t.FailedDeletes,
	}
}

// read takes a topic's counters. Those of the store stay as they were while the topic is not tiered.
func (c *topicCounts) read(t *partition.TopicTraffic) {
	for i, n := range countersOf(t) {
		c[i] = *n
	}
	if t.Store != nil {
		for i, n := range storeCountersOf(t.Store.Traffic) {
			c[trafficCounts+i] = n.Load()
		}
	}
}

// add adds the increments since the last call, for the topics for which counts returns true.
func (r *monotonicTotal) add(all []partition.TopicTraffic, counts func(topic string) bool) {
	before := r.before
	r.before = make(map[string]*topicCounts, len(all))
	for i := range all {
		name := all[i].Topic
		last := before[name]
		if last == nil {
			last = new(topicCounts)
		}
		now := *last
		now.read(&all[i])
		if counts(name) {
			for c, n := range now {
				then := last[c]
				if n < then { // the topic was deleted and created again
					then = 0
				}
				r.sum[c] += n - then
			}
		}
		*last = now
		r.before[name] = last
	}
	for name, last := range before { // a topic that has moved to other nodes may come back, with the counters that it had
		if r.before[name] == nil && r.exists != nil && r.exists(name) {
			r.before[name] = last
		}
	}
}

// traffic returns the sum under the name of a topic.
func (r *monotonicTotal) traffic(name string) partition.TopicTraffic {
	t := partition.TopicTraffic{Topic: name, Store: &partition.StoreTraffic{Traffic: &remotelog.Traffic{}}}
	for i, n := range countersOf(&t) {
		*n = r.sum[i]
	}
	for i, n := range storeCountersOf(t.Store.Traffic) {
		n.Store(r.sum[trafficCounts+i])
	}
	return t
}
