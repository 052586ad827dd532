package clustertest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// diskWithCorruptRecord returns the disk of a crashed node on which offset 1 of the three in orders is corrupt.
func diskWithCorruptRecord(t *testing.T) env.FS {
	disk := env.NewMem()
	n := startNode(t, disk)
	produce(t, client(t, n, kgo.ProducerBatchCompression(kgo.NoCompression())), "orders", "one", "two-is-corrupt", "three")
	crashed := disk.Crash(0, nil)
	stopNode(t, n)
	corruptWAL(t, crashed, "two-is-corrupt")
	return crashed
}

func TestConsumersSkipAcceptedLoss(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := diskWithCorruptRecord(t)
		for _, accept := range []bool{true, false} { // the second start remembers the decision
			n, o := startOnCall(t, disk, fmt.Sprint("unsafe.accept.corruption=", accept))
			o.finds("records_lost orders:0", "records_lost offsets 1 to 1")
			o.clears()
			for _, level := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
				consumer := client(t, n, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(level))
				var offsets []int64
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				for len(offsets) < 2 && ctx.Err() == nil {
					consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { offsets = append(offsets, r.Offset) })
				}
				cancel()
				if !slices.Equal(offsets, []int64{0, 2}) {
					t.Errorf("consumed offsets %v", offsets)
				}
				consumer.Close()
			}
			stopNode(t, n)
		}
	})
}

// An older release stores no acceptance, and neither does an automatic repair.
func TestConsumersStopAtLossThatWasNotAccepted(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := diskWithCorruptRecord(t)
		n := startNode(t, disk, "unsafe.accept.corruption=true")
		if err := n.LogDirs[0].Directory.SetNote("streambus.accepted.holes", ""); err != nil {
			t.Fatal(err)
		}
		stopNode(t, n)

		n, o := startOnCall(t, disk)
		o.finds("records_corrupt orders:0", "records_corrupt offsets 1 to 1")
		res := leader(t, n, "orders", 0).Read(partition.ReadRequest{
			Offset: 1, MaxBytes: 1 << 20, SkipLost: true, ReplicaID: -1,
			CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, LastFetchedEpoch: kafkaproto.NoLeaderEpoch,
		})
		if kafkaproto.Code(res.Err) != kafkaproto.ErrKafkaStorageError.Num {
			t.Errorf("read of the corrupt offset: %v", res.Err)
		}
		_, err := kadm.NewClient(client(t, n)).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 2}}})
		o.check(err)
		o.clears()
	})
}
