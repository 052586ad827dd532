// Package courier sends transaction markers and partition verification requests between transaction coordinators and partition leaders, local
// or remote. Its only state is the requests in flight.
//
// Package shard calls Deliver for coordinators, package partition calls Verify for a transaction's first batch, and package broker calls
// WriteMarkers and AddPartitions for requests from other nodes.
//
// Read courier.go for routing, then outbox.go, markers.go, questions.go, and serve.go for the receiving side.
package courier

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Courier is a shard.Courier for the coordinators of transactions, and a partition.Verifier. All fields must be set before the first
// call, but for those that say otherwise.
type Courier struct {
	Clock  env.Clock
	NodeID int32
	// Image is the newest metadata that this node knows.
	Image func() *controller.Image
	// Peers asks other nodes; a peer.Pool.
	Peers interface {
		Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
	}
	Partitions *partition.Manager
	// Transactions are the coordinators of transactions on this node, Groups those of groups; each is a shard.Host.
	Transactions interface {
		markerWriter
		Submit(partition int32, input any, done func(value any, err error))
		SubmitContinued(partition int32, input any, done func(value any, err error))
	}
	Groups markerWriter
	// Settings are read for each question.
	Settings func() Settings

	gathered  gathered
	questions outbox[string, *question]
	markers   outbox[producerAt, marker]
}

// markerWriter writes markers to the partitions of a coordinators' topic, between the coordinators' own records.
type markerWriter interface {
	AppendMarker(partition int32, m partition.Marker, done func(error))
}

// Settings are the broker's properties for transactions that the partitions' side has.
type Settings struct {
	// VerifyClients: a client that says by itself that a partition is in its transaction is checked (transaction.partition.verification.enable).
	VerifyClients bool
	// A question that can't be answered yet is repeated after RetryBackoff at most (add.partitions.to.txn.retry.backoff.ms), for RetryTime in
	// all (add.partitions.to.txn.retry.backoff.max.ms).
	RetryBackoff, RetryTime time.Duration
	// MarkerTimeout bounds the wait for the replicas of a marker (request.timeout.ms).
	MarkerTimeout time.Duration
}

// leaderOf returns the node that leads a partition.
//
// If this node's metadata lacks the partition, the partition was deleted. Its creation can't be missing: the coordinator that added the
// partition to the transaction knew it. If that was another node, it did not know then that this node had replaced it. So the partition was
// created before this node became the coordinator, and this node's metadata includes that moment.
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

// idOf returns the id of a partition, and false if the partition does not exist.
func (c *Courier) idOf(at machine.Place) (kafkaproto.TopicPartition, bool) {
	topic, ok := c.Image().Topic(at.Topic)
	if !ok || at.Partition < 0 || int(at.Partition) >= len(topic.Partitions) {
		return kafkaproto.TopicPartition{}, false
	}
	return kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(at.Partition)}, true
}

// partitionAt returns this node's replica of a partition; nil if it has none.
func (c *Courier) partitionAt(at machine.Place) *partition.Partition {
	if id, ok := c.idOf(at); ok {
		if p, err := c.Partitions.Partition(id); err == nil {
			return p
		}
	}
	return nil
}

// Precedes implements shard.Courier. The records of transactions and markers that follow the coordinator's can be flushed with them on a node
// that has no replicas elsewhere.
func (c *Courier) Precedes(coordinator *partition.Partition, to machine.Place) bool {
	p := c.partitionAt(to)
	return p != nil && coordinator.Precedes(p)
}
