package compat

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// shareWorker is a franz-go member of share group g that consumes topic t.
type shareWorker struct {
	*kgo.Client
	t testing.TB
}

func openShareWorker(t testing.TB, sys system, options ...kgo.Opt) shareWorker {
	options = append(options, kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(100*time.Millisecond))
	return shareWorker{openClient(t, sys, append(options, backSoon...)...), t}
}

// process polls until it has acknowledged a number of records, and waits for the acknowledgements to be stored.
func (w shareWorker) process(records int, handle func(*kgo.Record) kgo.AckStatus) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Minute)
	defer cancel()
	for records > 0 {
		if ctx.Err() != nil {
			w.t.Fatalf("%d records were not delivered", records)
		}
		w.PollRecords(ctx, records).EachRecord(func(r *kgo.Record) {
			r.Ack(handle(r))
			records--
		})
	}
	noError(w.t, w.FlushAcks(ctx))
}

func acceptRecord(*kgo.Record) kgo.AckStatus { return kgo.AckAccept }

func releaseEvery(n int64) func(*kgo.Record) kgo.AckStatus {
	return func(r *kgo.Record) kgo.AckStatus {
		if r.Offset%n == 0 {
			return kgo.AckRelease
		}
		return kgo.AckAccept
	}
}

// franz-go releases the polled and the buffered records that have no acknowledgement. The backoff outlasts the test.
func TestClosingShareConsumerReleasesRecords(t *testing.T) {
	t.Parallel()
	notKafka(t)
	for _, name := range []string{"direct", "gateway"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBroker(t)
			var front system = b
			if name == "gateway" {
				addr := freePorts(t, 1)[0]
				b.addGateway(addr, addr)
				front = elsewhere(addr)
			}
			b.start()
			createTopic(t, b, "t", 1)
			setGroup(t, b, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", "3600000")
			produceRoundRobin(t, b, 3000, 1)
			first := openShareWorker(t, front)
			first.process(10, acceptRecord)
			first.PollRecords(t.Context(), 10)
			first.Close()
			openShareWorker(t, b).process(2990, acceptRecord)
		})
	}
}

// TestRecordsInBackoffSurviveUpgradeAndRollback has each release load the state that the other has stored.
func TestRecordsInBackoffSurviveUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	const old, total, every = 1000, 20_000, 10
	before := programBefore(t)
	b := newBroker(t)
	b.program = before
	b.start()
	createTopic(t, b, "t", 1)
	setGroup(t, b, "g", "share.auto.offset.reset", "earliest", "share.redelivery.backoff.ms", "3600000")
	next := int64(0)
	phase := func(records int, step int64, count int32, handle func(*kgo.Record) kgo.AckStatus, then string) {
		w := openShareWorker(t, b)
		w.process(records, func(r *kgo.Record) kgo.AckStatus {
			if r.Offset != next || r.DeliveryCount() != count {
				t.Fatalf("delivery %d of offset %d, want delivery %d of offset %d", r.DeliveryCount(), r.Offset, count, next)
			}
			next += step
			return handle(r)
		})
		w.Close()
		b.kill9()
		b.program = then
		b.start()
	}
	produceRoundRobin(t, b, old, 1)
	phase(old, 1, 1, releaseEvery(every), program)
	produceRoundRobin(t, b, total-old, 1)
	phase(total-old, 1, 1, releaseEvery(every), before)
	setGroup(t, b, "g", "share.redelivery.backoff.ms", "0")
	next = 0
	phase(total/every, every, 2, acceptRecord, program)
}
