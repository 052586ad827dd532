package broker

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
)

const tieredPartitions = 100

// startTiered returns a broker whose topic t has one record in each partition, which is only in the bucket.
func startTiered(t *testing.T, settings ...string) (*testBroker, *objstore.Mem) {
	e := env.System()
	e.FS = env.NewMem()
	bucket := objstore.NewMem(e.Clock)
	remote, err := remotelog.New(remotelog.Options{
		Env: e, Store: bucket.Store("", objstore.Options{Env: e, Attempts: 1, Patience: time.Hour}), ClusterID: "C", Dir: "cold",
		Limits:     remotelog.Limits{Copiers: 32, Readers: 32, Clerks: 32},
		RetryPause: time.Millisecond, LongestPause: time.Second, DeleteDelay: time.Hour, RetentionInterval: time.Hour,
	})
	must(t, err)
	t.Cleanup(remote.Close)
	b := startBroker(t, withConfig(append(settings, "remote.log.storage.system.enable=true")...), func(s *brokerSetup) { s.carrier = remote })
	b.createTopic("t", tieredPartitions, "remote.storage.enable=true", "local.retention.ms=1", "retention.ms=-1")
	c := b.dial()
	for p := range int32(tieredPartitions) {
		c.mustProduce("t", p, "x")
	}
	testwait.Until(t, "the records leave the disk", func() bool {
		advance(time.Second) // for the uploads
		must(t, b.engine.Retain())
		for p := range int32(tieredPartitions) {
			local, err := b.partition("t", p).ListOffset(partition.ListRequest{Timestamp: partition.EarliestLocalTimestamp, CurrentLeaderEpoch: -1})
			if err != nil || local.Offset != 1 {
				return false
			}
		}
		return true
	})
	advance(time.Second) // retention may still be verifying objects, and onDownload would count that
	return b, bucket
}

// onDownload calls do for each download of tiered records or their index.
func onDownload(bucket *objstore.Mem, do func() objstore.Fault) {
	bucket.SetFaults(func(call, name string) objstore.Fault {
		if call != "get" || strings.HasSuffix(name, "manifest") {
			return objstore.Fault{}
		}
		return do()
	})
}

func TestTieredLookupsRunConcurrently(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, bucket := startTiered(t)
		var started atomic.Int32
		released := make(chan struct{})
		release := sync.OnceFunc(func() { close(released) })
		defer release()
		onDownload(bucket, func() objstore.Fault {
			started.Add(1)
			<-released
			return objstore.Fault{}
		})
		c := b.dial()
		req := listRequest(7, "t", slices.Repeat([]int64{0, partition.LatestTimestamp}, tieredPartitions/2)...)
		sent := c.send(req)
		testwait.Until(t, "many lookups wait for the store", func() bool { return started.Load() >= 32 })
		release()
		for i, p := range c.receive(sent, req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 || p.Partition != int32(i) || p.Offset != int64(i%2) {
				t.Errorf("partition %d: %+v", i, p)
			}
		}
	})
}

// With a timeout each, all lookups would start.
func TestLookupsInAHangingStoreShareOneTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, bucket := startTiered(t, "remote.list.offsets.request.timeout.ms=100")
		var started atomic.Int32
		onDownload(bucket, func() objstore.Fault {
			started.Add(1)
			return objstore.Fault{Delay: time.Hour}
		})
		resp := roundTrip[*kmsg.ListOffsetsResponse](b.dial(), listRequest(7, "t", make([]int64, tieredPartitions)...))
		succeeded := slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.ListOffsetsResponseTopicPartition) bool { return p.ErrorCode == 0 })
		if slots := len(b.server.memory.storeLookups); succeeded || started.Load() > tieredPartitions/2 || slots > 0 {
			t.Errorf("%d lookups waited for the store, and %d slots are taken; any succeeded: %t", started.Load(), slots, succeeded)
		}
	})
}

// Each lookup alone would be in time, but the last ones begin after two rounds of others.
func TestLookupsInASlowStoreShareTheRequestsDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, bucket := startTiered(t)
		onDownload(bucket, func() objstore.Fault { return objstore.Fault{Delay: 100 * time.Millisecond} })
		req := listRequest(10, "t", make([]int64, tieredPartitions)...)
		req.TimeoutMillis = 500
		last := roundTrip[*kmsg.ListOffsetsResponse](b.dial(), req).Topics[0].Partitions[tieredPartitions-1]
		if last.ErrorCode == 0 {
			t.Errorf("the last lookup has outlasted the deadline: %+v", last)
		}
	})
}

func TestFetchDownloadsOnlyForItsNextResponses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, bucket := startTiered(t)
		var downloads atomic.Int32
		onDownload(bucket, func() objstore.Fault {
			downloads.Add(1)
			return objstore.Fault{}
		})
		c := b.dial()
		for first := range int32(tieredPartitions) { // each response holds one record
			req := fetchRequest("t", first, 0)
			req.MaxBytes = 1
			req.MaxWaitMillis = 60_000
			for p := first + 1; p < tieredPartitions; p++ {
				addFetch(req, "t", kafkaproto.TopicID{}, p, 0)
			}
			testwait.Until(t, "the first partition is delivered", func() bool {
				return len(roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0].RecordBatches) > 0
			})
			if got := downloads.Load(); got > 2*min(first+20, tieredPartitions) {
				t.Fatalf("%d downloads for %d records", got, first+1)
			}
		}
	})
}

func TestShareFetchDownloadsOnlyForItsNextResponses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, bucket := startTiered(t, "share.coordinator.state.topic.num.partitions=1", "offsets.topic.num.partitions=1")
		s := b.share("member")
		var downloads atomic.Int32
		onDownload(bucket, func() objstore.Fault {
			downloads.Add(1)
			return objstore.Fault{}
		})
		// A share partition that is still loading does not count towards the limit, so all are loaded first.
		deliveries := b.server.sharing.deliveries
		o, key := deliveries.Options("g"), b.shareKey()
		for key.Partition = range int32(tieredPartitions) {
			testwait.Until(t, "the share partition is loaded", func() bool {
				got, err := deliveries.Take(key, b.partition("t", key.Partition), &o, &leader.Wanted{Records: 1, Overbooked: tieredPartitions})
				return err == nil && got.Postponed
			})
		}
		req := s.request()
		req.MaxWaitMillis = 60_000
		delivered := strings.Count(s.show(roundTrip[*kmsg.ShareFetchResponse](s.client, req)), "[x]")
		if got := int(downloads.Load()); got > 2*(delivered+20) || delivered > tieredPartitions/2 {
			t.Errorf("%d downloads for the first %d records", got, delivered)
		}
		testwait.Until(t, "all records are delivered", func() bool {
			delivered += strings.Count(s.fetch(), "[x]")
			return delivered >= tieredPartitions
		})
	})
}
