package partition

import (
	"bytes"
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

func (n *testNode) setLevel(level int16) {
	n.happen(&controller.FeatureChanged{Name: controller.StreambusVersion, Level: level, Epoch: int64(level)})
}

func startPacking(t *testing.T, settings ...string) *testNode {
	n := startNode(t, "always", settings...)
	n.setLevel(controller.PackingLevel)
	return n
}

func compressibleBatch(size int) []byte { return batch(strings.Repeat("compressible ", size/13)) }

func randomBatch(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	return batch(string(value))
}

// storesPacked produces a batch, and reports whether the log has it packed.
func (n *testNode) storesPacked(p *Partition, b []byte) bool {
	n.t.Helper()
	reply := n.send(p, -1, b)
	at := reply.waitOK().BaseOffset
	if released := reply.released.Load(); released != 1 {
		n.t.Fatalf("the request was released %d times", released)
	}
	return kafkaproto.Batch(bytesOf(n.t, p.Read(fetch(int64(at))))).IsPacked()
}

// unpacked reads as the broker does for a consumer.
func unpacked(t *testing.T, p *Partition, r ReadRequest) []byte {
	t.Helper()
	res := p.Read(r)
	Finish(ResponseLimits{MaxBytes: r.MaxBytes, MinOneBatch: r.MinOneBatch, MaxHeld: cmp.Or(r.MaxUnpackedBytes, math.MaxInt)}, &res)
	return bytesOf(t, res)
}

func TestPackingNeedsTheLevelAndTheTopicsConsent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, "always")
		n.setLevel(controller.PackingLevel - 1)
		p := n.one("t")
		if n.storesPacked(p, compressibleBatch(16<<10)) {
			t.Error("packed below the level")
		}
		n.setLevel(controller.PackingLevel)
		if !n.storesPacked(p, compressibleBatch(16<<10)) {
			t.Error("not packed at the level")
		}
		for _, config := range [][]string{{"packing.enable", "false"}, {"compression.type", "uncompressed"}, {"compression.type", "lz4"}, {"retention.bytes", "1000000000"}} {
			if n.storesPacked(n.one(strings.Join(config, "-"), config...), compressibleBatch(16<<10)) {
				t.Errorf("packed with %v", config)
			}
		}
	})
}

func TestSmallAndCompressedBatchesAreNotPacked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startPacking(t)
		p := n.one("t")
		value := strings.Repeat("compressible ", 1000)
		forged := kafkaproto.Pack(make([]byte, len(value)), batch(value))
		for name, b := range map[string][]byte{
			"small":      compressibleBatch(minPackBytes - 100),
			"compressed": build(func(b *kafkaproto.Builder) { b.Codec = kafkaproto.CodecLZ4 }, value),
			"marked":     forged,
		} {
			if n.storesPacked(p, b) {
				t.Errorf("the %s batch is packed", name)
			}
		}
		if !n.storesPacked(p, compressibleBatch(minPackBytes)) {
			t.Error("they have stopped the packing")
		}
	})
}

func TestIncompressibleBatchSuspendsPacking(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startPacking(t)
		p := n.one("t")
		if n.storesPacked(p, randomBatch(4<<10)) {
			t.Fatal("random bytes are packed")
		}
		for i := range packBackoff + 1 {
			if packed := n.storesPacked(p, compressibleBatch(4<<10)); packed != (i == packBackoff) {
				t.Fatalf("batch %d: packed is %v", i, packed)
			}
		}
	})
}

func TestManyReadersSuspendPacking(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startPacking(t)
		p := n.one("t")
		const size = 256 << 10
		for _, readers := range []int{3, 5, 1, 4, 0} {
			packed := 0
			for i := range 120 {
				if n.storesPacked(p, compressibleBatch(size)) && i >= 100 {
					packed++
				}
				for range readers {
					p.CountFetch(size, false, false)
				}
				p.CountFetch(2*size, true, false)
			}
			if want := map[bool]int{true: 20}[readers <= 3]; packed != want {
				t.Errorf("%d of the last 20 batches are packed with %d readers", packed, readers)
			}
		}
	})
}

func TestConsumersGetTheProducedBatchesWithinTheirLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startPacking(t)
		id := n.topic("t", 1)
		random := rand.New(rand.NewPCG(5, 6))
		var sent [][]byte
		total := 0
		for i := range 60 {
			b := kafkaproto.Batch(compressibleBatch(100 + random.IntN(1<<random.IntN(18))))
			n.send(n.partition(id, 0), -1, slices.Clone(b)).waitOK()
			b.SetBaseOffset(kafkaproto.Offset(i))
			b.SetPartitionLeaderEpoch(0)
			sent = append(sent, b)
			total += len(b)
		}
		traffic := n.manager.TopicTraffic()[0]
		if stored := len(bytesOf(t, n.partition(id, 0).Read(ReadRequest{MaxBytes: 1 << 30, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, ReplicaID: -1}))); stored > total/4 ||
			traffic.BytesIn != uint64(total) || traffic.PackingSavedBytes != uint64(total-stored) {
			t.Errorf("%d of %d bytes are stored: %+v", stored, total, traffic)
		}
		for round := range 3 {
			for _, limit := range []int{1 << 20, 1, 5000, 100_000} {
				r := fetch(0)
				r.MaxBytes = limit
				r.MaxUnpackedBytes = round * 1000 // larger batches are unpacked while they are read
				r.Cursor = new(log.Cursor)
				for int(r.Offset) < len(sent) {
					got := unpacked(t, n.partition(id, 0), r)
					if len(got) == 0 || len(got) > max(limit, len(sent[r.Offset])) {
						t.Fatalf("%d bytes at offset %d with the limit %d", len(got), r.Offset, limit)
					}
					for b := range kafkaproto.Batches(got) {
						if !bytes.Equal(b, sent[r.Offset]) {
							t.Fatalf("batch %d has the header %x with the limit %d", r.Offset, b[:kafkaproto.BatchHeaderLen], limit)
						}
						r.Offset++
					}
				}
			}
			n.restart() // the log forgets which batches are packed
		}
	})
}
