// Package extension lists the private calls that StreamBus adds to Kafka's protocol, and encodes them. It opens no connection and knows no
// message type. There are two kinds:
//
//   - A Call is a tagged field of a Kafka request, so it needs no other port, credentials or API key. Any client can send it, and ACLs
//     apply. broker/extensions.go serves all of them.
//   - A Service is a connection through the cluster listener, which only authenticated nodes can open. node/cluster_server.go serves them.
//
// Tags and names never change, because nodes of two releases talk to each other during an upgrade. Read table.go first, then call.go.
// late.go has the rule for a late copy of every other request between nodes. docs/HACKING.md explains how to add a call.
//
// The subpackages have the messages of features: aclexplain, backoffpage, clientlist, consistency, electionpreview, handover, icebergstatus,
// keyqueues, keyrefresh, losses and topicreplicas.
package extension

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Call is a row of Calls.
type Call struct {
	Name string
	API  kmsg.Key // DescribeCluster or DescribeLogDirs
	// Tag holds the request, and the result as JSON.
	Tag uint32
	// ErrorTag holds the text of an error if the response of API has no error message. Authorization errors use its error code.
	ErrorTag uint32
	// MaxRequestBytes is checked by the sender, and by the broker before the request is parsed.
	MaxRequestBytes int
	// ACLs are operations on the cluster. The broker checks a single one before the handler runs. Of several, the handler selects the one
	// that the request needs. The ACL of API applies too (broker/apis.go).
	ACLs []kmsg.ACLOperation
	// TopicACLs is set if the handler authorizes each topic, group or client, so that a request may need none of ACLs.
	TopicACLs bool
	// ErrUnsupported is returned for a broker that ignores the tag: Apache Kafka, or an older release.
	ErrUnsupported error
	// Late says what a late or repeated copy of the request can do (late.go).
	Late string
}

// Calls lists every call.
var Calls = []*Call{
	Link, Health, ImportBack, Verify, VerifyReplica, ForkTimeline, ExplainACL, IcebergStatus, IcebergAlter, IcebergTakeOver,
	ElectionPreview, SyncLatency, RefreshKeys, PossibleLosses, Clients, GroupDiagnosis, CoordinatorDiagnosis, DescribeReplication, EndGrowth,
}

var (
	// Link carries a LinkRequest (migration/link/wire) from the command line, the peer cluster or another broker. It is the only call that may
	// hold record batches, so its limit is the default of socket.request.max.bytes.
	Link = &Call{
		Name: "link", API: kmsg.DescribeCluster, Tag: 10030, MaxRequestBytes: 100 << 20,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationAlter, kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("this cluster does not support links: it is Apache Kafka, or an older release of StreamBus"),
		Late:           "See LinkRules.",
	}
	// Health carries a health.Request. A node's own status is not filtered by ACLs, so it needs CLUSTER_ACTION. The production
	// checklist reveals broker configs, so it needs DESCRIBE_CONFIGS besides DESCRIBE.
	Health = &Call{
		Name: "health", API: kmsg.DescribeCluster, Tag: 10060, MaxRequestBytes: 4096,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("the broker reports no health status: it is Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// Clients carries a clientlist.Request. A local one comes from another broker. It is not filtered by ACLs, so it needs CLUSTER_ACTION.
	// Otherwise only the clients of other principals need DESCRIBE.
	Clients = &Call{
		Name: "clients", API: kmsg.DescribeCluster, Tag: 10228, MaxRequestBytes: 8192, TopicACLs: true,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("the brokers do not track their clients: they run Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// GroupDiagnosis carries a diagnosis.Request. It needs DESCRIBE on each group, and omits the topics without DESCRIBE.
	GroupDiagnosis = &Call{
		Name: "group diagnosis", API: kmsg.DescribeCluster, Tag: 10241, MaxRequestBytes: 512 << 10, TopicACLs: true,
		ErrUnsupported: errors.New("the broker is Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// CoordinatorDiagnosis carries a diagnosis.Request from another broker (admin/telemetry/lag/peers.go).
	CoordinatorDiagnosis = &Call{
		Name: "coordinator diagnosis", API: kmsg.DescribeCluster, Tag: 10245, MaxRequestBytes: 1 << 20,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("it runs an older release"),
		Late:           readOnly,
	}
	// ImportBack carries one word (admin/operations/import_back_wire.go). Its results name topics, ACLs and users.
	ImportBack = &Call{
		Name: "import back", API: kmsg.DescribeLogDirs, Tag: 10040, ErrorTag: 10041, MaxRequestBytes: 64,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationAlterConfigs},
		ErrUnsupported: errors.New("not a StreamBus node that supports import back"),
		Late:           fromClient,
	}
	// ForkTimeline carries cli.ForkTimelineOptions.
	ForkTimeline = &Call{
		Name: "fork timeline", API: kmsg.DescribeCluster, Tag: 10117, MaxRequestBytes: 256,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationAlter},
		ErrUnsupported: errors.New("the broker cannot fork a timeline: it is Apache Kafka or an older release"),
		Late:           fromClient,
	}
	// ExplainACL carries an aclexplain.Request. It needs the same ACL as DescribeAcls.
	ExplainACL = &Call{
		Name: "explain ACL", API: kmsg.DescribeCluster, Tag: 10120, MaxRequestBytes: 64 << 10,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationDescribe},
		ErrUnsupported: errors.New("the broker cannot explain ACLs: it is Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// RefreshKeys carries a keyrefresh.Request. A local one comes from another broker, and needs CLUSTER_ACTION.
	RefreshKeys = &Call{
		Name: "refresh keys", API: kmsg.DescribeCluster, Tag: 10177, MaxRequestBytes: 256,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationAlter, kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("the broker cannot refresh signing keys on request: it is Apache Kafka or an older release"),
		Late:           refreshesKeys,
	}
	// IcebergStatus carries an icebergstatus.Request. It needs DESCRIBE on the topics.
	IcebergStatus = &Call{
		Name: "Iceberg status", API: kmsg.DescribeCluster, Tag: 10125, MaxRequestBytes: 256 << 10, TopicACLs: true,
		ErrUnsupported: errors.New("the broker does not support Iceberg topics: it is Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// IcebergAlter carries an icebergstatus.AlterRequest. It needs ALTER_CONFIGS on the topic, which can also change iceberg.mode.
	IcebergAlter = &Call{
		Name: "alter Iceberg table", API: kmsg.DescribeCluster, Tag: 10176, MaxRequestBytes: 256 << 10, TopicACLs: true,
		ErrUnsupported: errors.New("the broker cannot alter Iceberg tables: it is Apache Kafka or an older release"),
		Late:           fromClient,
	}
	// IcebergTakeOver carries an icebergstatus.TakeOverRequest. Like ForkTimeline, it affects another cluster.
	IcebergTakeOver = &Call{
		Name: "take over Iceberg table", API: kmsg.DescribeCluster, Tag: 10175, MaxRequestBytes: 1024,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationAlter},
		ErrUnsupported: errors.New("the broker cannot take over Iceberg tables: it is Apache Kafka or an older release"),
		Late:           fromClient,
	}
	// ElectionPreview carries an electionpreview.Request. It needs DESCRIBE on the topics.
	ElectionPreview = &Call{
		Name: "election preview", API: kmsg.DescribeCluster, Tag: 10143, MaxRequestBytes: 320 << 10, TopicACLs: true,
		ErrUnsupported: errors.New("the broker cannot preview elections: it is Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// PossibleLosses carries a losses.Request. Dismissing needs ALTER.
	PossibleLosses = &Call{
		Name: "possible losses", API: kmsg.DescribeCluster, Tag: 10180, MaxRequestBytes: 320 << 10,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationAlter},
		ErrUnsupported: errors.New("the broker cannot list possible losses: it is Apache Kafka or an older release"),
		Late:           fromClient,
	}
	// DescribeReplication carries an empty request, and returns a topicreplicas.Description. It omits the topics without DESCRIBE.
	DescribeReplication = &Call{
		Name: "describe replication", API: kmsg.DescribeCluster, Tag: 10260, MaxRequestBytes: 256, TopicACLs: true,
		ErrUnsupported: errors.New("the broker cannot describe the replication of topics: it is Apache Kafka or an older release"),
		Late:           readOnly,
	}
	// EndGrowth carries a topicreplicas.EndGrowth. It needs the same ACL as AlterPartitionReassignments.
	EndGrowth = &Call{
		Name: "end growth", API: kmsg.DescribeCluster, Tag: 10261, MaxRequestBytes: 1024,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationAlter},
		ErrUnsupported: errors.New("the broker cannot end a topic's growth: it is Apache Kafka or an older release"),
		Late:           fromClient,
	}
	// Verify carries a consistency.Request from the command line. A repair needs ALTER.
	Verify = &Call{
		Name: "verify", API: kmsg.DescribeCluster, Tag: 10070, MaxRequestBytes: 4096,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationAlter},
		ErrUnsupported: errors.New("the broker cannot verify replicas: it is Apache Kafka or an older release"),
		Late:           fromClient,
	}
	// SyncLatency carries an empty request from a broker that compares a slow disk with others (partition/sync_latency.go).
	SyncLatency = &Call{
		Name: "sync latency", API: kmsg.DescribeCluster, Tag: 10135, MaxRequestBytes: 256,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("it runs an older release"),
		Late:           readOnly,
	}
	// VerifyReplica carries the requests of the broker that checks a partition to its replicas (node/internal/replicacheck/replica.go).
	// Its result is Binary.
	VerifyReplica = &Call{
		Name: "verify replica", API: kmsg.DescribeCluster, Tag: 10071, MaxRequestBytes: 16 << 10,
		ACLs:           []kmsg.ACLOperation{kmsg.ACLOperationClusterAction},
		ErrUnsupported: errors.New("it runs an older release"),
		Late: "A repair needs the leader epoch and another replica in sync, and only fetches the records again. A late health finding " +
			"stays until the next check.",
	}
)

// Service is a row of Services. A node that lacks a service, such as one of an older release, closes the connection without a response.
type Service struct {
	// Name is sent in the field of quorum.CallBroker that otherwise holds a client, so it must not be a valid one.
	Name string
	// BeforeReady is set if the service is available while the node starts.
	BeforeReady bool
	// Late is as in Call.
	Late string
}

// Services lists every service.
var Services = []*Service{
	NodeStatus, BriefStatus, SchemaRegistry, AdminAPI, IcebergTasks, NodeKeys, DisklessReport, DisklessLookup, GatewayStreams, LeaderHandover,
}

var (
	// NodeStatus responds with one health.NodeStatus as JSON. It reads no request.
	NodeStatus = &Service{Name: "health", BeforeReady: true, Late: readOnly}
	// BriefStatus is NodeStatus without the production checks.
	BriefStatus = &Service{Name: "brief health", BeforeReady: true, Late: readOnly}
	// SchemaRegistry carries reads and appends to the leader of _schemas (admin/registry/internal/store/transport.go).
	SchemaRegistry = &Service{Name: "schema registry", Late: "An append needs the log end offset and leader epoch that its sender has read."}
	// AdminAPI carries HTTP requests to another node's admin API, within the limits of the admin listener.
	AdminAPI = &Service{Name: "node", Late: fromClient}
	// IcebergTasks carries one task or status request (iceberg/transport.go).
	IcebergTasks = &Service{Name: "iceberg", Late: "Writes files that become part of a table only through the response."}
	// NodeKeys refreshes the node's signing keys, and responds with one keyrefresh.Node as JSON. It reads no request.
	NodeKeys = &Service{Name: "refresh keys", Late: refreshesKeys}
	// DisklessReport responds with the oldest WAL objects that a broker needs (objstore/diskless/gc/report.go). It reads no request.
	DisklessReport = &Service{Name: "diskless report", Late: readOnly}
	// DisklessLookup reports whether a broker's store has a WAL object (objstore/diskless/shared_store.go).
	DisklessLookup = &Service{Name: "diskless lookup", Late: readOnly}
	// GatewayStreams carries a gateway's forwarded connections for diskless topics (package multiplex).
	GatewayStreams = &Service{Name: "shared streams", Late: fromClient}
	// LeaderHandover carries a handover.Request from the active controller to a partition leader that it is about to replace.
	LeaderHandover = &Service{Name: "leader handover", Late: "Needs each partition's leader epoch. A copy holds its writes for a few seconds."}
)

// ServiceNamed returns the service with a name, or nil.
func ServiceNamed(name string) *Service {
	for _, s := range Services {
		if s.Name == name {
			return s
		}
	}
	return nil
}
