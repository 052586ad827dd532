package compat

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkBackoffThroughput compares a worker for which 1% of the records fail with one for which none does. They take
// turns, so that other load on the machine affects both. The second case includes retries, which are otherwise a minute away.
func BenchmarkBackoffThroughput(t *testing.B) {
	const turns, perTurn = 20, 50_000
	for _, backoff := range []time.Duration{time.Minute, 100 * time.Millisecond} {
		t.Run(fmt.Sprint(backoff), func(t *testing.B) {
			var workers [2]shareWorker
			for i := range workers {
				b := startBroker(t)
				createTopic(t, b, "t", 1)
				setGroup(t, b, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", fmt.Sprint(backoff.Milliseconds()))
				produceRoundRobin(t, b, (turns+2)*perTurn, 1)
				workers[i] = openShareWorker(t, b)
				workers[i].process(1, acceptRecord)
			}
			var took [2]time.Duration
			retries := 0
			for range turns {
				for i, w := range workers {
					began := time.Now()
					for good := 0; good < perTurn; {
						fetches := w.PollFetches(t.Context())
						noError(t, fetches.Err())
						fetches.EachRecord(func(r *kgo.Record) {
							if i == 0 || r.Offset%100 != 99 {
								r.Ack(kgo.AckAccept)
								good++
								return
							}
							r.Ack(kgo.AckRelease)
							retries += min(1, int(r.DeliveryCount())-1)
						})
					}
					took[i] += time.Since(began)
				}
			}
			ratio := took[0].Seconds() / took[1].Seconds()
			reportSpeed(t, ratio >= 0.8 || backoff < time.Minute, "good records a second: %.0f without failures, %.0f with 1%% (%.0f%%), beside %d retries",
				turns*perTurn/took[0].Seconds(), turns*perTurn/took[1].Seconds(), 100*ratio, retries)
		})
	}
}

// BenchmarkBackoffFailover kills the leader of a partition with 100,000 scattered records in backoff.
func BenchmarkBackoffFailover(t *testing.B) {
	const waiting, every, backoff = 100_000, 10, time.Minute
	c := startCluster(t, nil, "--set", "share.coordinator.cold.partition.snapshot.interval.ms=1000")
	createTopic(t, c, "t", 1)
	setGroup(t, c, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", fmt.Sprint(backoff.Milliseconds()))
	produceRoundRobin(t, c.nodes[0], waiting*every, 1)
	w := openShareWorker(t, c)
	releasedAt := map[int64]time.Time{}
	w.process(waiting*every, func(r *kgo.Record) kgo.AckStatus {
		if r.Offset%every == 0 {
			releasedAt[r.Offset] = time.Now()
		}
		return releaseEvery(every)(r)
	})
	leaders, _ := c.healthy("t")
	c.node(leaders[0]).kill9()
	var first time.Time
	shortest := time.Duration(math.MaxInt64)
	w.process(waiting, func(r *kgo.Record) kgo.AckStatus {
		at, ok := releasedAt[r.Offset]
		if shortest = min(shortest, time.Since(at)); !ok || shortest < backoff {
			t.Fatalf("offset %d was redelivered after %v; waiting: %t", r.Offset, shortest, ok)
		}
		if delete(releasedAt, r.Offset); first.IsZero() {
			first = time.Now()
		}
		return kgo.AckAccept
	})
	t.Logf("all %d records were redelivered within %v, none before %v", waiting, time.Since(first).Round(time.Millisecond), shortest.Round(time.Second))
}
