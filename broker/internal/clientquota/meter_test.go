package clientquota

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
)

var start = time.Unix(1_700_000_000, 0)

// newMeter returns a Meter with two windows of a second, whose clock stands still.
func newMeter() *Meter { return NewMeter(env.NewFakeClock(start), 2, time.Second) }

func quotaOf(user string, kind security.QuotaKind, limit float64) Quota {
	return Quota{Kind: kind, Limit: limit, Entity: security.QuotaEntity{User: security.Named(user)}, User: user}
}

func TestOnlyTheExceededQuotaIsThrottled(t *testing.T) {
	q := newMeter()
	exceeded := quotaOf("alice", security.ProducerByteRate, 100)
	if delay := q.Record(exceeded, 300); delay != 2*time.Second || q.Delay(exceeded) != delay {
		t.Errorf("throttled for %v, and then for %v", delay, q.Delay(exceeded))
	}
	for _, other := range []Quota{quotaOf("bob", security.ProducerByteRate, 100), quotaOf("alice", security.ConsumerByteRate, 100)} {
		if delay := q.Record(other, 100); delay != 0 {
			t.Errorf("%+v is throttled for %v", other, delay)
		}
	}
}

func TestClientWithoutQuotaIsNotMeasured(t *testing.T) {
	q := newMeter()
	if delay := q.Record(Quota{}, 1e9); delay != 0 || q.count.Load() != 0 || q.Clamp(Quota{}, 1e9) != 1e9 {
		t.Errorf("throttled for %v, with %d measurements", delay, q.count.Load())
	}
}

func TestRejectedAmountIsNotCounted(t *testing.T) {
	q := newMeter()
	quota := quotaOf("alice", security.ConsumerByteRate, 100)
	if q.RecordUnlessExceeded(quota, 300) == 0 {
		t.Error("three times the quota was not throttled")
	}
	allowed := q.Clamp(quota, 300)
	if delay := q.RecordUnlessExceeded(quota, float64(allowed)); allowed != 100 || delay != 0 {
		t.Errorf("%d bytes are throttled for %v", allowed, delay)
	}
}

func TestEmptyBucketRejectsOnlyStrictRequests(t *testing.T) {
	q := newMeter()
	quota := quotaOf("alice", security.ControllerMutationRate, 1) // the bucket holds 2
	for i, step := range []struct {
		tokens int
		strict bool
		want   time.Duration
	}{{5, true, 0}, {1, true, 3 * time.Second}, {1, false, 4 * time.Second}} {
		if delay := q.TakeTokens(quota, step.tokens, step.strict); delay != step.want {
			t.Errorf("step %d: throttled for %v, want %v", i, delay, step.want)
		}
	}
}

func TestQuotaMeasurementsAreBounded(t *testing.T) {
	q := newMeter()
	for i := range maxMeasured + 10 {
		key := sharedQuota{entity: security.QuotaEntity{ClientID: security.Named(fmt.Sprint(i))}}
		q.lock(key, "alice", start).mu.Unlock()
	}
	if q.count.Load() != maxMeasured+1 {
		t.Errorf("%d measurements", q.count.Load())
	}
	long := sharedQuota{entity: security.QuotaEntity{ClientID: security.Named(strings.Repeat("x", 30_000))}}
	q.lock(long, "alice", start.Add(time.Minute)).mu.Unlock()
	for key := range q.measurements.Range {
		if id := key.(sharedQuota).entity.ClientID.Name; q.count.Load() != 1 || id == "" || len(id) > maxClientIDBytes {
			t.Fatalf("%d measurements, and a key of %d bytes", q.count.Load(), len(id))
		}
	}
}

func TestConcurrentQuotaMeasurementsAreCounted(t *testing.T) {
	q := newMeter()
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() {
			for round := range 200 { // each round is late enough for a sweep
				now := start.Add(time.Duration(round) * usageExpiry / 2)
				m := q.lock(sharedQuota{entity: security.QuotaEntity{ClientID: security.Named(fmt.Sprint(round % 5))}}, "alice", now)
				m.rate.Add(now, 1)
				m.mu.Unlock()
			}
		})
	}
	clients.Wait()
	var stored int64
	for range q.measurements.Range {
		stored++
	}
	if stored != q.count.Load() {
		t.Errorf("%d measurements, counted as %d", stored, q.count.Load())
	}
}
