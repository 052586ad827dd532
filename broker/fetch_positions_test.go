package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// setFlushInterval gives the topic the flush policy interval with this flush.ms, or removes both if value is nil.
func (f *parkedFollower) setFlushInterval(t *testing.T, value *string) {
	change := controller.ChangeConfig{Kind: controller.TopicConfig, Name: "t", Set: map[string]*string{"flush.ms": value, "flush.policy": nil}}
	if value != nil {
		change.Set["flush.policy"] = new("interval")
	}
	_, err := f.b.quorum.Submit(t.Context(), controller.ChangeConfigs{Resources: []controller.ChangeConfig{change}})
	must(t, err)
}

// reporting is a fetch from offset 1 of partition 7, of which nothing is durable.
func (f *parkedFollower) reporting(inFile int64, relaxed bool, waitMillis int32) *kmsg.FetchRequest {
	req := f.having(7, 1, waitMillis)
	tags := &req.Topics[0].Partitions[0].UnknownTags
	tags.Set(kafkaproto.TagFlushedEnd, kafkaproto.AppendInt64s(nil, 0))
	if inFile < 1 {
		tags.Set(kafkaproto.TagInFileEnd, kafkaproto.AppendInt64s(nil, inFile))
	}
	if relaxed {
		tags.Set(kafkaproto.TagRelaxed, nil)
	}
	return req
}

func TestRelaxedLeaderCountsTheFollowersPositionInTheFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		f.setFlushInterval(t, kmsg.StringPtr("3600000"))
		f.copyOne(7)
		for inFile := range int64(2) {
			if resp := roundTrip[*kmsg.FetchResponse](f.c, f.reporting(inFile, true, 1)); resp.ErrorCode != 0 || len(resp.Topics) > 0 { // it may be parked
				if p := fetched(t, resp); p.HighWatermark != inFile || kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagSyncRequired) {
					t.Errorf("in the file up to %d: got %+v", inFile, p)
				}
			}
			if high := f.b.partition("t", 7).Status().HighWatermark; int64(high) != inFile {
				t.Errorf("in the file up to %d: the high watermark is %d", inFile, high)
			}
		}
	})
}

func TestDurableLeaderRequiresSyncsOnlyOfRelaxedFollowers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		f.copyOne(7)
		known := false // as at a follower, a response that omits the partition changes nothing
		required := func(req *kmsg.FetchRequest) bool {
			if resp := roundTrip[*kmsg.FetchResponse](f.c, req); resp.ErrorCode != 0 || len(resp.Topics) > 0 {
				p := fetched(t, resp)
				known = kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagSyncRequired)
			}
			if high := f.b.partition("t", 7).Status().HighWatermark; high != 0 {
				t.Errorf("the high watermark is %d", high)
			}
			return known
		}
		if required(f.reporting(1, false, 1)) {
			t.Error("a follower of an earlier release is told to sync")
		}
		if !required(f.reporting(1, true, 600_000)) { // at once
			t.Error("a relaxed follower is not told to sync")
		}
		if !required(f.reporting(0, true, 1)) {
			t.Error("the requirement ends when the follower complies")
		}
	})
}

func TestParkedPartitionNotifiesFollowerOfRequiredSyncs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		f.setFlushInterval(t, kmsg.StringPtr("3600000"))
		f.copyOne(7)
		roundTrip[*kmsg.FetchResponse](f.c, f.reporting(1, true, 1))
		roundTrip[*kmsg.FetchResponse](f.c, f.fetch(1))
		f.setFlushInterval(t, nil)
		if p := fetched(t, roundTrip[*kmsg.FetchResponse](f.c, f.fetch(600_000))); p.Partition != 7 || !kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagSyncRequired) {
			t.Errorf("got %+v", p)
		}
	})
}
