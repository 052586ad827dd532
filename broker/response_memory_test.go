package broker

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// fillInterleaved writes single-record batches to the partitions of a new topic "t" in turn, and returns a fetch of all of them.
func fillInterleaved(b *testBroker, partitions int32, batches int) *kmsg.FetchRequest {
	b.createTopic("t", partitions)
	c := b.dial()
	for i := range batches {
		for p := range partitions {
			c.mustProduce("t", p, fmt.Sprint(p, "-", i))
		}
	}
	req := fetchRequest("t", 0, 0)
	for p := int32(1); p < partitions; p++ {
		addFetch(req, "t", kafkaproto.TopicID{}, p, 0)
	}
	return req
}

func TestMinBytesDoesNotDelayALimitedFetch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		req := fillInterleaved(b, 1, 1100)
		req.MaxWaitMillis = 3_600_000
		for _, limit := range []int32{1000, 500_000} { // ends at the partition's byte limit; at the span limit
			req.MinBytes = limit
			req.Topics[0].Partitions[0].PartitionMaxBytes = limit
			if n := len(b.dial().fetch(req).RecordBatches); n == 0 || n >= int(limit) {
				t.Errorf("limit %d: got %d bytes", limit, n)
			}
		}
	})
}

func TestExhaustedPoolStillServesEveryPartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const partitions, batches = 3, 200
		b := startBroker(t)
		req := fillInterleaved(b, partitions, batches)
		pool := &b.server.memory.responses.clients
		pool.charge(int(pool.limit))
		c := b.dial()
		for total := 0; total < partitions*batches; {
			before := total
			for _, p := range roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions {
				offset := &req.Topics[p.Partition].Partitions[0].FetchOffset
				if len(p.RecordBatches) == 0 && *offset < batches {
					t.Fatalf("partition %d got nothing at offset %d", p.Partition, *offset)
				}
				for _, value := range valuesIn(t, p.RecordBatches) {
					if want := fmt.Sprint(p.Partition, "-", *offset); value != want {
						t.Fatalf("got %s, want %s", value, want)
					}
					*offset++
					total++
				}
			}
			if total-before > minResponseSpans+partitions {
				t.Fatalf("%d batches in one response", total-before)
			}
		}
		follower := request{conn: &conn{s: b.server}, req: &kmsg.FetchRequest{ReplicaID: 2}}
		if n := follower.responsePool().spanAllowance(); n != maxReplicaSpans {
			t.Errorf("a follower gets %d spans", n)
		}
		testwait.Idle(t, "the responses are released", func() bool { return b.server.Stats().ResponseBytes == pool.limit })
	})
}

func TestStalledConsumerIsClosedOnlyUnderPressure(t *testing.T) {
	bubble.Run(t, "memory", func(t *testing.T) {
		testStalledConsumer(t, func(b *testBroker) {
			b.server.memory.responses.clients.charge(int(b.server.memory.responses.clients.limit))
		})
	})
	bubble.Run(t, "disk space", func(t *testing.T) { // without any producer that is rejected
		testStalledConsumer(t, func(b *testBroker) {
			b.fs.Set(env.FaultHooks{FreeBytes: func() uint64 { return 0 }})
			testwait.Until(t, "the disk is full", b.engine.Full)
		})
	})
}

func testStalledConsumer(t *testing.T, exhaust func(*testBroker)) {
	b := startBroker(t)
	req := fillInterleaved(b, 1, 10)
	client, c := pipeTo(t, b) // unbuffered, so the response stalls
	writeChunks(t, client, frameOf(req, 1))
	testwait.Idle(t, "the response is being sent", func() bool { return c.sendingSince.Load() != 0 })
	c.sendingSince.Store(c.sendingSince.Load().Add(-stalledResponseTimeout - time.Second))
	b.server.sweep()
	if c.ctx.Err() != nil {
		t.Fatal("closed although memory is free")
	}
	held := b.server.Stats().ResponseBytes
	exhaust(b)
	others := b.server.Stats().ResponseBytes - held
	b.server.sweep()
	testwait.Idle(t, "the connection is closed", func() bool { return c.ctx.Err() != nil && b.server.Stats().ResponseBytes == others })
}

func TestFetchDoesNotWaitForProducersMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		req := fillInterleaved(b, 1, 1)
		pool := &b.server.memory.pools[requestFrames]
		exhaust(t, pool)
		b.dial().send(produceRequest("t", 0, batchOf("waits")))
		testwait.Idle(t, "the producer waits", func() bool { return pool.Waiters() == 1 })
		if got := valuesIn(t, b.dial().fetch(req).RecordBatches); len(got) != 1 {
			t.Errorf("got %q", got)
		}
	})
}

type unreadableFile struct{ env.File }

func (unreadableFile) ReadAt([]byte, int64) (int, error) { return 0, errors.New("I/O error") }

func TestFailedReadSendsNoStaleBytes(t *testing.T) {
	span := env.InMemory(make([]byte, 10), 0, 10)
	span.File = unreadableFile{span.File}
	w := responseWriter{c: &conn{}, limit: maxBufferBytes, buf: []byte(strings.Repeat("secret", 10))[:0]}
	err := w.addChunks(&request{conn: w.c, chunks: []kafkaproto.Chunk{{Bytes: []byte("head")}, {Span: span}, {Bytes: []byte("tail")}}})
	if err == nil || string(w.buf) != "head" {
		t.Errorf("buffer %q, error %v", w.buf, err)
	}
}
