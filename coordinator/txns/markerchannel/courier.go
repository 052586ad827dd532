// Package markerchannel carries requests between transaction coordinators and partition leaders, whether they are on the same
// node or not. It sends markers from coordinators to partitions, like Kafka's TransactionMarkerChannelManager. It sends
// verification requests, which check or add a transaction's partitions, in the other direction, like Kafka's
// AddPartitionsToTxnManager. Its only state is the requests in flight.
//
// Package coordinator calls Deliver for a coordinator's markers, package partition calls Verify for the first batch of a
// transaction, and package broker calls WriteMarkers and AddPartitions for requests from the network.
//
// Read courier.go for routing, then outbox.go for batching, markers.go and verification.go for the two kinds of
// request, serve.go for the receiving side, and tokens.go for the field that ties a marker to its transaction.
package markerchannel

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Courier is a node's sender of transaction markers and verification requests. It implements coordinator.Courier for the
// transaction coordinators, and partition.Verifier. All exported fields must be set before the first call.
type Courier struct {
	Clock  env.Clock
	NodeID int32
	// Image returns this node's latest metadata.
	Image func() *controller.Image
	// Peers sends requests to other nodes. It is normally a interbroker.Pool.
	Peers interface {
		Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
	}
	Partitions *partition.Manager
	// Transactions is the coordinator.Host of this node's transaction coordinators, and Groups is that of its group
	// coordinators.
	Transactions interface {
		markerWriter
		Submit(partition int32, input any, done func(value any, err error))
		SubmitContinued(partition int32, input any, done func(value any, err error))
	}
	Groups markerWriter
	// Settings returns the current settings. It is called for every request, so changes apply immediately.
	Settings func() Settings

	gathered      gathered
	verifications outbox[string, *verification]
	markers       outbox[markerKey, marker]
}

// markerWriter writes markers to the partitions of a coordinator topic, in order with the coordinator's own records.
type markerWriter interface {
	AppendMarker(partition int32, m partition.Marker, done func(error))
}

// Settings holds the broker properties for verification and for writing markers.
type Settings struct {
	// VerifyClients enables verification for clients that add their partitions themselves, under transaction version 1
	// (transaction.partition.verification.enable).
	VerifyClients bool
	// RetryBackoff is the maximum delay before a verification is retried after a retriable error
	// (add.partitions.to.txn.retry.backoff.ms). RetryTime limits the total time for retries
	// (add.partitions.to.txn.retry.backoff.max.ms).
	RetryBackoff, RetryTime time.Duration
	// MarkerTimeout limits the wait for a marker to be replicated, and for the response to a remote verification
	// (request.timeout.ms).
	MarkerTimeout time.Duration
}

// leaderOf returns the leader of a partition. exists is false if the partition was deleted.
//
// The coordinator skips the marker of a deleted partition, so it must not mistake stale metadata for a deletion. A
// partition that is absent from this node's metadata cannot be merely too new, because the coordinator that added it to
// the transaction knew of it. If that coordinator was another node, its metadata included the partition but not yet its
// own replacement. The partition was therefore created before this node became the coordinator, and this node's
// metadata includes that later change.
func leaderOf(image *controller.Image, at machine.Place) (node int32, exists bool, err error) {
	topic, ok := image.Topic(at.Topic)
	if !ok || at.Partition < 0 || int(at.Partition) >= len(topic.Partitions) {
		return 0, planted.Is(planted.DeletedAwaited), nil
	}
	if leader := topic.Partitions[at.Partition].Leader; leader != controller.NoLeader {
		return leader, true, nil
	}
	return 0, true, kafkaproto.ErrLeaderNotAvailable
}

// idOf returns the ID of a partition, or false if the partition does not exist.
func (c *Courier) idOf(at machine.Place) (kafkaproto.TopicPartition, bool) {
	topic, ok := c.Image().Topic(at.Topic)
	if !ok || at.Partition < 0 || int(at.Partition) >= len(topic.Partitions) {
		return kafkaproto.TopicPartition{}, false
	}
	return kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(at.Partition)}, true
}

// localReplica returns this node's replica of a partition, or nil if it has none.
func (c *Courier) localReplica(at machine.Place) *partition.Partition {
	if id, ok := c.idOf(at); ok {
		if p, err := c.Partitions.Partition(id); err == nil {
			return p
		}
	}
	return nil
}

// Precedes implements coordinator.Courier. If neither the coordinator's partition nor the destination has replicas on other
// nodes, and both share a write-ahead log, then one sync can cover the coordinator's record and the marker or batch
// that follows it.
func (c *Courier) Precedes(coordinator *partition.Partition, to machine.Place) bool {
	p := c.localReplica(to)
	return p != nil && coordinator.Precedes(p)
}
