package node

import (
	"context"
	"net"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/registry"
	"github.com/streambus/streambus/internal/registry/formats"
	"github.com/streambus/streambus/internal/registry/rest"
	"github.com/streambus/streambus/internal/registry/store"
	"github.com/streambus/streambus/internal/registry/topicconfig"
	"github.com/streambus/streambus/security"
)

// registryParts are a broker's parts of the built-in schema registry.
type registryParts struct {
	listener net.Listener  // nil without schema.registry.listener
	leader   *store.Leader // on every broker, because any may lead _schemas
	store    *store.Store  // nil without the listener
}

// start returns the validator for produced records, or nil if the registry is off.
func (r *registryParts) start(n *Node) topicconfig.Validator {
	r.leader = store.NewLeader(n.manager, n.o.Env.Clock, n.quorum.Lease)
	if r.listener == nil {
		return nil
	}
	c := n.o.Config
	r.store = store.New(n.ending, store.Options{
		NodeID: n.settings.nodeID, Controller: n.quorum, Leader: r.leader, Clock: n.o.Env.Clock, Logger: n.log, Retrying: n.metrics.Retrying,
		Dial: func(id int32) (net.Conn, error) { return n.quorum.CallBroker(id, store.ClusterClient, callTimeout) },
		SyncMetadata: func(ctx context.Context) error {
			if err := context.Cause(n.ending); err != nil {
				return err // a heartbeat would contradict the controlled shutdown
			}
			_, err := n.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: n.settings.nodeID, Epoch: n.epoch})
			return err
		},
		ReplicationFactor: func() int16 {
			const key = "offsets.topic.replication.factor"
			if c.Origin(key) != config.OriginDefault {
				return int16(c.Int(key))
			}
			return int16(max(1, min(c.Int(key), len(adminDialer{n}.activeBrokers()))))
		},
		Limits: registry.Limits{
			TotalBytes: int64(c.Int("schema.registry.max.total.bytes")),
			Schema: formats.Limits{
				Bytes: c.Int("schema.registry.max.schema.bytes"), Depth: c.Int("schema.registry.max.depth"), References: c.Int("schema.registry.max.references"),
			},
		},
	})
	n.running.Go(r.store.Run)
	return r.store
}

func (r *registryParts) restOptions(n *Node) *rest.Options {
	return &rest.Options{
		Store: r.store, Audit: n.securityByListener.audit, ClusterID: n.quorum.Image().ClusterID(), Version: n.o.version(),
		Rights: func(who security.Client) rest.Rights { return broker.Rights(n.o.Config, n.quorum, who) },
	}
}
