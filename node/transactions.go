package node

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/coordinator/txns/markerchannel"
	"github.com/streambus/streambus/kafkaproto"
)

// openTransactions creates the host of the transaction coordinators, and completes the marker sender. The host starts a
// coordinator when this node becomes the leader of its partition.
func (n *Node) openTransactions() {
	c := n.o.Config
	n.txns = coordinator.NewHost(coordinator.Options{
		Env: n.o.Env, NodeID: n.settings.nodeID, Topic: kafkaproto.TransactionsTopic, Partitions: n.manager,
		New: func(_ int32, epoch kafkaproto.LeaderEpoch) coordinator.Machine {
			return txns.New(n.transactionOptions(n.quorum.Image()), int32(epoch))
		},
		Timer: func(key string) any { return txns.TimerFired{Key: key} }, Writes: txns.Writes, Courier: n.markerSender,
		CommitTimeout: c.Duration("request.timeout.ms"), LoadBytes: c.Int("transaction.state.log.load.buffer.size"),
		Lease: n.quorum.Lease, Logger: n.log, Events: n.metrics.TransactionEvents(),
	})
	n.markerSender.Partitions, n.markerSender.Transactions, n.markerSender.Groups = n.manager, n.txns, n.groups.Host
}

// newMarkerSender creates the component that sends transaction markers and verification requests (markerchannel.Courier). The
// partitions need it before the coordinators exist, so openTransactions sets its remaining fields.
func (n *Node) newMarkerSender() *markerchannel.Courier {
	c := n.o.Config
	return &markerchannel.Courier{
		Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Image: n.quorum.Image, Peers: n.peers,
		Settings: func() markerchannel.Settings {
			return markerchannel.Settings{
				VerifyClients: c.Bool("transaction.partition.verification.enable"),
				RetryBackoff:  c.Duration("add.partitions.to.txn.retry.backoff.ms"),
				RetryTime:     min(c.Duration("add.partitions.to.txn.retry.backoff.max.ms"), c.Duration("request.timeout.ms")),
				MarkerTimeout: c.Duration("request.timeout.ms"),
			}
		},
	}
}

func (n *Node) transactionOptions(image *controller.Image) txns.Options {
	c := n.o.Config
	return txns.Options{
		Version:     image.Features()[controller.TransactionVersion],
		MaxTimeout:  c.Duration("transaction.max.timeout.ms"),
		Expiration:  c.Duration("transactional.id.expiration.ms"),
		ExpiryCheck: c.Duration("transaction.remove.expired.transaction.cleanup.interval.ms"),
		Patience:    c.Duration("add.partitions.to.txn.retry.backoff.max.ms"),
	}
}
