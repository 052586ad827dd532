package broker

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

func packableValue(i int) string { return strings.Repeat(fmt.Sprintf("value %03d ", i), 2000) }

// fillPacked produces batches of 20 KB to a partition of the topic t, and returns them as Apache Kafka would store them.
func fillPacked(b *testBroker, p int32, batches int) (sent []byte) {
	b.t.Helper()
	c := b.dial()
	before := b.manager.TopicTraffic()
	for i := range batches {
		batch := kafkaproto.Batch(batchOf(packableValue(i)))
		batch.SetBaseOffset(kafkaproto.Offset(c.mustProduce("t", p, packableValue(i))))
		batch.SetPartitionLeaderEpoch(0)
		sent = append(sent, batch...)
	}
	ofT := func(t partition.TopicTraffic) bool { return t.Topic == "t" }
	after := b.manager.TopicTraffic()
	if saved := after[slices.IndexFunc(after, ofT)].PackingSavedBytes - before[slices.IndexFunc(before, ofT)].PackingSavedBytes; saved < uint64(len(sent))/2 {
		b.t.Fatalf("packing has saved %d of %d bytes", saved, len(sent))
	}
	return sent
}

func TestEveryFetchVersionGetsPackedRecordsUncompressed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		sent := fillPacked(b, 0, 3)
		for version := range int16(13) {
			want := sent
			if version < 4 {
				var err error
				want, err = kafkaproto.DownConvert(sent, int8(version/2))
				must(t, err)
			}
			req := fetchRequest("t", 0, 0)
			req.Version = version
			if got := b.dial().fetch(req).RecordBatches; !bytes.Equal(got, want) {
				t.Errorf("version %d gets %d bytes instead of %d", version, len(got), len(want))
			}
		}
	})
}

func TestFetchLimitsCountUnpackedBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const partitions, batches = 4, 20
		b := startBroker(t)
		b.createTopic("t", partitions)
		var sent [partitions][]byte
		for p := range int32(partitions) {
			sent[p] = fillPacked(b, p, batches)
		}
		pool := &b.server.memory.responses.clients
		for _, c := range []struct{ total, each, charged, want int32 }{
			{1 << 20, 50_000, 0, partitions * 50_000}, {70_000, 1 << 20, 0, 70_000}, {1, 1, 0, 21_000}, {1 << 20, 1 << 20, int32(pool.limit), minBufferBytes},
		} {
			pool.charge(int(c.charged))
			var got [partitions][]byte
			for client := b.dial(); !slices.EqualFunc(got[:], sent[:], bytes.Equal); {
				req := fetchRequest("t", 0, 0)
				req.Topics = nil
				req.MaxBytes = c.total
				for p := range int32(partitions) {
					addFetch(req, "t", kafkaproto.TopicID{}, p, int64(len(got[p])*batches/len(sent[p])))
					req.Topics[p].Partitions[0].PartitionMaxBytes = c.each
				}
				size := 0
				for _, p := range roundTrip[*kmsg.FetchResponse](client, req).Topics[0].Partitions {
					got[p.Partition] = append(got[p.Partition], p.RecordBatches...)
					size += len(p.RecordBatches)
				}
				if size == 0 || size > int(c.want) {
					t.Fatalf("%+v: a response has %d bytes", c, size)
				}
			}
			pool.release(int(c.charged))
		}
		testwait.Until(t, "the responses' memory is free", func() bool { return pool.used.Load() == 0 })
	})
}

func TestMinBytesCountsUnpackedBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		sent := fillPacked(b, 0, 5)
		req := fetchRequest("t", 0, 0)
		req.MinBytes = int32(len(sent) * 3 / 4)
		req.MaxWaitMillis = 5000
		began := time.Now()
		if got := b.dial().fetch(req).RecordBatches; !bytes.Equal(got, sent) || time.Since(began) > time.Second {
			t.Errorf("%d of %d bytes after %v", len(got), len(sent), time.Since(began))
		}
	})
}

func TestShareGroupGetsPackedRecordsUncompressed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		sent := fillPacked(b, 0, 3)
		s := b.share("m")
		if got := roundTrip[*kmsg.ShareFetchResponse](s.client, s.request()).Topics[0].Partitions[0].Records; !bytes.Equal(got, sent) {
			t.Errorf("%d bytes instead of %d", len(got), len(sent))
		}
	})
}

// awaitTiered waits until the offsets of t-0 below end are only in tiered storage.
func awaitTiered(b *testBroker, end kafkaproto.Offset) {
	testwait.Until(b.t, "the records leave the disk", func() bool {
		advance(time.Second)
		must(b.t, b.engine.Retain())
		local, err := b.partition("t", 0).ListOffset(partition.ListRequest{Timestamp: partition.EarliestLocalTimestamp, CurrentLeaderEpoch: -1})
		return err == nil && local.Offset == end
	})
}

func TestPackingDoesNotShortenReadsOfUnpackedTieredRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const batches, size = 100, 1500
		b, _ := startTiered(t)
		c := b.dial()
		for range batches {
			c.mustProduce("t", 0, strings.Repeat("x", size))
		}
		awaitTiered(b, 1+batches)
		fillPacked(b, 0, 1)
		req := fetchRequest("t", 0, 1)
		req.MaxWaitMillis = 5000
		if got := c.fetch(req).RecordBatches; len(got) < batches*size {
			t.Errorf("the response has %d bytes", len(got))
		}
	})
}

// The broker estimates the size of a response from the last batch that it has packed, which here is far from typical.
func TestQuotaCountsUnpackedBytes(t *testing.T) {
	noise := make([]byte, 2000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for name, last := range map[string]string{"too low": string(noise) + strings.Repeat("x", 2000), "too high": strings.Repeat("x", 900_000)} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := startBroker(t)
				b.createTopic("t", 1)
				fillPacked(b, 0, 5)
				c := b.dial()
				c.mustProduce("t", 0, last)
				b.setQuota(security.ConsumerByteRate, 11_000) // admits the five batches at once, but no more
				req := fetchRequest("t", 0, 0)
				req.Version = 12
				if got := c.fetch(req).RecordBatches; len(got) < 100_000 {
					t.Fatalf("the first response has %d bytes", len(got))
				}
				req.Topics[0].Partitions[0].PartitionMaxBytes = 25_000
				if resp := roundTrip[*kmsg.FetchResponse](c, req); resp.ThrottleMillis == 0 || len(resp.Topics) > 0 {
					t.Errorf("the second response is throttled for %d ms, and has %d topics", resp.ThrottleMillis, len(resp.Topics))
				}
			})
		})
	}
}

func TestTieredPackedRecordsAreFetchedUncompressed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, _ := startTiered(t)
		sent := fillPacked(b, 0, 3)
		awaitTiered(b, 4)
		req := fetchRequest("t", 0, 1)
		req.MaxWaitMillis = 5000
		for c, rest := b.dial(), sent; len(rest) > 0; {
			got := c.fetch(req).RecordBatches
			if len(got) == 0 || !bytes.HasPrefix(rest, got) {
				t.Fatalf("%d bytes differ from the remaining %d", len(got), len(rest))
			}
			rest = rest[len(got):]
			req.Topics[0].Partitions[0].FetchOffset += int64(len(valuesIn(t, got)))
		}
	})
}

func TestStalledConsumersOfPackedBatchesStayWithinThePool(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const consumers = 10
		b := startBroker(t)
		b.createTopic("t", 1)
		value := strings.Repeat("value ", 150_000)
		b.dial().mustProduce("t", 0, value)
		pool := &b.server.memory.responses.clients
		pool.charge(int(pool.limit))
		req := fetchRequest("t", 0, 0)
		var stalled []*client
		for range consumers {
			nc, _ := pipeTo(t, b) // unbuffered, so the response stalls
			c := &client{t: t, nc: nc, in: bufio.NewReader(nc)}
			c.send(req)
			stalled = append(stalled, c)
		}
		advance(time.Second)
		if excess := pool.used.Load() - pool.limit; excess <= 0 || excess > consumers*2*minBufferBytes {
			t.Errorf("the responses hold %d bytes", excess)
		}
		for _, c := range stalled {
			got := fetched(t, c.receive(c.correlation, req).(*kmsg.FetchResponse)).RecordBatches
			if len(got) < len(value) || !slices.Equal(valuesIn(t, got), []string{value}) {
				t.Errorf("a consumer gets %d bytes", len(got))
			}
		}
	})
}
