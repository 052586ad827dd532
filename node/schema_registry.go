package node

import (
	"net"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/registry"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension"
	registryclient "github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/security"
)

// schemaTimeout limits a request for a schema to an external registry.
const schemaTimeout = 10 * time.Second

const prefixedBytesKey = "schema.registry.prefixed.bytes"

// registryParts are a broker's parts of the built-in schema registry.
type registryParts struct {
	listener net.Listener      // nil without schema.registry.listener
	service  *registry.Service // on every broker, because any may lead _schemas
}

// startRegistry returns the validator for produced records, or nil if the registry is off.
func (n *Node) startRegistry() topicconfig.Validator {
	c := n.o.Config
	n.http.registry.service = registry.New(n.ctx, registry.Options{
		Enabled: n.http.registry.listener != nil, NodeID: n.settings.nodeID, Partitions: n.manager, Controller: n.quorum, Lease: n.quorum.Lease,
		Clock: n.o.Env.Clock, Logger: n.log, Retrying: n.metrics.Retrying,
		Dial: func(id int32) (net.Conn, error) {
			return resetOnClose(n.quorum.CallBroker(id, extension.SchemaRegistry.Name, clusterDialTimeout))
		},
		SyncMetadata:      n.syncMetadata,
		ReplicationFactor: func() int16 { return n.quorum.Image().ConfiguredReplicas(c, "offsets.topic.replication.factor") },
		Limits: registry.Limits{
			TotalBytes:  int64(c.Int("schema.registry.max.total.bytes")),
			SchemaBytes: c.Int("schema.registry.max.schema.bytes"),
			Depth:       c.Int("schema.registry.max.depth"),
			References:  c.Int("schema.registry.max.references"),
		},
	})
	n.running.Go(n.http.registry.service.Run)
	return n.http.registry.service.Validator()
}

func (n *Node) registryHandlerOptions() *registry.HandlerOptions {
	return n.http.registry.service.HandlerOptions(registry.HandlerOptions{
		Audit: n.listenerSecurity.audit, ClusterID: n.quorum.Image().ClusterID(), Version: n.o.version(),
		LegacyResponses: n.o.Config.Bool("schema.registry.legacy.responses.enable"),
		Rights:          func(client security.Client) registry.Rights { return n.rights(client) },
	})
}

// client returns a client of the external registry if one is configured, and otherwise of the built-in one. It returns
// nil if there is neither.
func (r *registryParts) client(c *config.Config) *registryclient.Client {
	external := externalRegistry(c)
	if len(external.URLs) == 0 {
		return r.service.Client()
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &registryclient.Client{URLs: external.URLs, User: external.User, Password: external.Password, HTTP: &http.Client{Transport: transport, Timeout: schemaTimeout}}
}

// tableMayUseSchema implements iceberg.Options.MayUseSchema. Beyond its topic's own subjects, a table has the permissions of the principal
// Iceberg:TOPIC, as which no client can authenticate.
func (n *Node) tableMayUseSchema(topic, guid, recordName string) bool {
	rights := broker.Rights(n.o.Config, n.quorum, security.Client{Principal: security.Principal{Type: security.IcebergType, Name: topic}})
	return n.http.registry.service.HasSubject(guid, func(subject, resource string) bool {
		return resource == topic || subject == topic+"-"+recordName || rights(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, resource)
	})
}
