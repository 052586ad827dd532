package forwarding

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/controller"
)

// ErrOldVersions closes a connection whose ApiVersions response is out of date.
var ErrOldVersions = errors.New("the client must negotiate its API versions again")

// forwardedVersions has the newest version of each forwarded API whose fields authorize and filter cover. None has topic ids in place of names.
var forwardedVersions = map[kmsg.Key]int16{
	kmsg.Produce: 12, kmsg.ListOffsets: 11, kmsg.OffsetForLeaderEpoch: 4, kmsg.DeleteRecords: 2, kmsg.CreateTopics: 7,

	kmsg.JoinGroup: 9, kmsg.SyncGroup: 5, kmsg.Heartbeat: 4, kmsg.LeaveGroup: 5, kmsg.ConsumerGroupHeartbeat: 1, kmsg.StreamsGroupHeartbeat: 1,
	kmsg.OffsetCommit: 9, kmsg.OffsetFetch: 9, kmsg.ListGroups: 5, kmsg.DescribeGroups: 6, kmsg.ConsumerGroupDescribe: 1,

	kmsg.InitProducerID: 5, kmsg.AddPartitionsToTxn: 3, kmsg.AddOffsetsToTxn: 4, kmsg.TxnOffsetCommit: 5, kmsg.EndTxn: 5,
	kmsg.DescribeTransactions: 0, kmsg.ListTransactions: 2,
}

// unknownVersions stands for those of a source that a node has not reached yet. Operators and consumers can connect meanwhile.
var unknownVersions = &gateway.Versions{}

// forwardedRange returns an empty range for an API that the source lacks.
func forwardedRange(source *gateway.Versions, key int16) (oldest, newest int16, forwarded bool) {
	newest, forwarded = forwardedVersions[kmsg.Key(key)]
	if source == unknownVersions {
		return 0, newest, forwarded
	}
	if k, ok := source.APIs[key]; ok {
		return k.MinVersion, min(k.MaxVersion, newest), forwarded
	}
	return 0, -1, forwarded
}

// LimitVersions reduces an ApiVersions response to what can be forwarded.
func (c *Conn) LimitVersions(source Source, resp *kmsg.ApiVersionsResponse) {
	c.versions = source.KnownVersions()
	if c.versions == nil {
		c.versions = unknownVersions
	}
	for i := range resp.ApiKeys {
		k := &resp.ApiKeys[i]
		if oldest, newest, forwarded := forwardedRange(c.versions, k.ApiKey); forwarded {
			k.MinVersion = max(k.MinVersion, oldest)
			k.MaxVersion = min(k.MaxVersion, newest)
		}
	}
	resp.ApiKeys = slices.DeleteFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.MaxVersion < k.MinVersion })
	for i := range resp.FinalizedFeatures {
		if f := &resp.FinalizedFeatures[i]; f.Name == controller.TransactionVersion {
			f.MaxVersionLevel = min(f.MaxVersionLevel, c.versions.Transactions)
			f.MinVersionLevel = f.MaxVersionLevel
		}
	}
	resp.FinalizedFeatures = slices.DeleteFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.MaxVersionLevel == 0 })
}

// HasLimitedVersions reports whether LimitVersions was called.
func (c *Conn) HasLimitedVersions() bool { return c.versions != nil }

// IsOutdated reports whether a request after the switch selects an older transaction protocol than the cluster's (KIP-890), because of
// LimitVersions.
func (c *Conn) IsOutdated(req kmsg.Request, image *controller.Image) bool {
	produce, isProduce := req.(*kmsg.ProduceRequest)
	transactional := isProduce && produce.TransactionID != nil || kmsg.Key(req.Key()) == kmsg.TxnOffsetCommit || kmsg.Key(req.Key()) == kmsg.EndTxn
	return transactional && c.versions != nil && c.versions.Transactions < image.Features()[controller.TransactionVersion]
}
