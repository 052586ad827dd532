package broker

// Metadata (key 3): returns the brokers, the controller and the partition leaders for the client's listener
//
// Versions: 0-13. Offline replicas (KIP-112) from 5, LISTENER_NOT_FOUND from 6, leader epochs from 7, authorized
// operations (KIP-430) from 8 (for the cluster only up to 10), topic ids (KIP-516) in responses from 10 and in requests
// from 12.
//
// Behaviour:
//   - A null topic list requests all topics. In version 0, an empty list does.
//   - An unknown topic is created if auto.create.topics.enable and the request (KIP-361, from version 4) allow it.
//     Kafka returns a retriable error to that first request. StreamBus waits for the creation, and returns the topic.
//   - Version 0 omits replicas on brokers that are not alive, and returns REPLICA_NOT_AVAILABLE.
//   - A crashed broker stays listed for one session timeout, as in Kafka, but leads no partitions.
//   - An isolated broker does not name itself as a leader (isolation.go).
//   - As with KRaft, the reported controller can be any broker, because each forwards admin requests to the active
//     controller.

import (
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// firstWithTopicIDs is the first version in which a client may request topics by id.
const firstWithTopicIDs = 12

func handleMetadata(s *Server, r *request) {
	req := r.req.(*kmsg.MetadataRequest)
	if err := checkMetadataTopics(req); err != nil {
		r.fail(err)
		return
	}
	failed := s.createMissing(r, req)
	if s.node.catchUp != nil && !s.knowsAllTopics(req) {
		s.node.catchUp(r.ctx) // the topic may just have been created through another node
	}
	if s.liveness != nil {
		s.liveness.AwaitFencing(r.ctx)
	}
	m := metadataBuilder{
		topology: r.conn.topology(s.quorum.Image()), r: r, version: req.Version,
		includeOperations: req.Version >= 8 && req.IncludeTopicAuthorizedOperations, isolation: newIsolation(s.partitions, s.nodeID, r.conn.usesLeaders),
	}
	if redirectLink(r, m.image) != nil {
		if resp := metadataOfSource(r, req, m.image); resp != nil {
			r.reply(resp)
			return
		}
		m.topology = r.conn.topology(s.quorum.Image())
	}
	resp := kmsg.NewPtrMetadataResponse()
	if m.image.Standby() != nil {
		resp.UnknownTags.Set(kafkaproto.TagStandby, nil)
	}
	if m.virtual.supported && maySeeDisklessBrokers(r.conn, req) {
		m.topology = m.withDisklessBrokers()
	}
	resp.ClusterID = kmsg.StringPtr(s.node.clusterID())
	resp.ControllerID = s.controllerID(m.topology)
	if req.Version >= 8 && req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = r.operationsOnCluster()
	}
	if requestsAllTopics(req) {
		m.topology = m.withAliveCache()
		resp.Topics = make([]kmsg.MetadataResponseTopic, 0, m.image.NumTopics())
		for t := range m.image.Topics() {
			if r.may(describeTopic, t.Name) {
				resp.Topics = append(resp.Topics, m.topic(t, nil))
			}
		}
	} else {
		resp.Topics = m.requestedTopics(req, failed)
	}
	if r.source != nil {
		forwarding.CorrectMetadata(r.source, m.image, req, resp)
	}
	m.topology = m.withoutUnusedBrokers(&r.conn.diskless, resp.Topics)
	resp.Brokers = m.brokers(s.liveness)
	if m.isolation.redirects(r.conn) {
		m.isolation.unlist(resp)
		defer r.conn.drain(errRedirected)
	}
	r.reply(resp)
}

// knowsAllTopics reports whether this node's metadata has every requested topic.
func (s *Server) knowsAllTopics(req *kmsg.MetadataRequest) bool {
	image := s.quorum.Image()
	for i := range req.Topics {
		if _, err := findTopic(image, keyOf(&req.Topics[i])); err != nil {
			return false
		}
	}
	return true
}

// keyOf returns the id or name of a requested topic.
func keyOf(t *kmsg.MetadataRequestTopic) partitionKey {
	k := partitionKey{byID: t.TopicID != [16]byte{}, id: t.TopicID}
	if !k.byID && t.Topic != nil {
		k.name = *t.Topic
	}
	return k
}

func requestsAllTopics(req *kmsg.MetadataRequest) bool {
	return req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
}

// checkMetadataTopics rejects topic ids and null names in versions that do not support them.
func checkMetadataTopics(req *kmsg.MetadataRequest) error {
	if req.Version >= firstWithTopicIDs {
		return nil
	}
	for i := range req.Topics {
		if req.Topics[i].Topic == nil {
			return kafkaproto.ErrInvalidRequest.With("a topic name must not be null in version %d", req.Version)
		}
		if req.Topics[i].TopicID != [16]byte{} {
			return kafkaproto.ErrInvalidRequest.With("topic ids are not supported in version %d", req.Version)
		}
	}
	return nil
}

// metadataBuilder builds the parts of a Metadata response from the metadata image.
type metadataBuilder struct {
	topology
	r                 *request
	version           int16
	includeOperations bool
	isolation         *isolation
}

func (m metadataBuilder) brokers(l Liveness) []kmsg.MetadataResponseBroker {
	brokers := []kmsg.MetadataResponseBroker{}
	for b := range m.advertised() {
		if address, ok := m.address(b); ok && (!b.Fenced || m.listsFenced(b, l)) {
			out := kmsg.NewMetadataResponseBroker()
			out.NodeID, out.Host, out.Port, out.Rack = b.ID, address.Host, address.Port, b.Rack
			brokers = append(brokers, out)
		}
	}
	return brokers
}

// requestedTopics describes each requested topic once. failed has the errors of topics that could not be auto-created.
func (m metadataBuilder) requestedTopics(req *kmsg.MetadataRequest, failed map[string]error) []kmsg.MetadataResponseTopic {
	topics := make([]kmsg.MetadataResponseTopic, 0, len(req.Topics))
	seen := make(map[partitionKey]bool, len(req.Topics))
	for i := range req.Topics {
		k := keyOf(&req.Topics[i])
		if seen[k] {
			continue
		}
		seen[k] = true
		denied := m.r.authorizeTopic(describeTopic, m.image, k)
		switch t, err := findTopic(m.image, k); {
		case denied != nil && k.byID:
			topics = append(topics, m.missing(k.id, nil, denied))
		case denied != nil: // reveal nothing but the error
			out := m.missing(k.id, nil, denied)
			out.Topic = &k.name
			topics = append(topics, out)
		case err == nil:
			m.r.noteOutcome(0, t.Name, 0)
			topics = append(topics, m.topic(t, nil))
		case k.byID:
			topics = append(topics, m.missing(k.id, nil, err))
		case req.Topics[i].Topic == nil:
			topics = append(topics, m.missing(k.id, nil, kafkaproto.ErrUnknownTopicID))
		default:
			err = whyMissing(k.name, failed)
			m.r.traceOutcome(err, clientlist.OnTopic, k.name, 0) // the response has no field for the reason
			topics = append(topics, m.missing(k.id, &k.name, err))
		}
	}
	return topics
}

func whyMissing(name string, failed map[string]error) error {
	if err := failed[name]; err != nil {
		return err
	}
	if err := controller.ValidateTopicName(name); err != nil {
		return err
	}
	return errNoSuchTopic
}

var errNoSuchTopic = kafkaproto.ErrUnknownTopicOrPartition.With("the topic does not exist")

func (m metadataBuilder) missing(id kafkaproto.TopicID, name *string, err error) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.ErrorCode, out.TopicID, out.Topic = kafkaproto.Code(err), id, name
	out.Partitions = []kmsg.MetadataResponseTopicPartition{}
	if name != nil {
		out.IsInternal, out.AuthorizedOperations = kafkaproto.InternalTopic(*name), m.operationsOn(*name)
	}
	return out
}

// topic describes a topic. It reuses the memory of buf, which may be nil, for the partitions.
func (m metadataBuilder) topic(t *controller.Topic, buf []kmsg.MetadataResponseTopicPartition) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID, out.IsInternal = &t.Name, t.ID, t.Internal || t.KeepsLinkProgress()
	out.AuthorizedOperations = m.operationsOn(t.Name)
	out.Partitions = slices.Grow(buf[:0], len(t.Partitions))
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, m.partition(t, p))
	}
	return out
}

// Topics iterates over the topics that a Metadata request for all topics would return, for a client that has no Kafka
// connection. Each value is valid only until the next iteration, except for its name, replicas and ISR, which belong to
// the immutable image.
func Topics(c *config.Config, q Quorum, who security.Client) iter.Seq[*kmsg.MetadataResponseTopic] {
	image, may := q.Image(), Rights(c, q, who)
	m := metadataBuilder{topology: topology{image: image, byID: true}.withAliveCache(), version: (&kmsg.MetadataRequest{}).MaxVersion()}
	return func(yield func(*kmsg.MetadataResponseTopic) bool) {
		var topic kmsg.MetadataResponseTopic
		for t := range image.Topics() {
			if !may(describeTopic.operation, describeTopic.resource, t.Name) {
				continue
			}
			if topic = m.topic(t, topic.Partitions); !yield(&topic) {
				return
			}
		}
	}
}

// operationsOn returns the client's authorized operations on a topic, if the request includes them.
func (m metadataBuilder) operationsOn(topic string) int32 {
	if !m.includeOperations {
		return operationsNotRequested
	}
	return m.r.operations(kmsg.ACLResourceTypeTopic, topic, topicOperations)
}

func (m metadataBuilder) partition(topic *controller.Topic, p *controller.Partition) kmsg.MetadataResponseTopicPartition {
	out := kmsg.NewMetadataResponseTopicPartition()
	leader, noListener := m.leader(topic, p)
	if m.isolation.hides(kafkaproto.TopicPartition{Topic: topic.ID, Partition: p.ID}, p.Leader) {
		leader = controller.NoLeader
	}
	out.Partition, out.Leader, out.LeaderEpoch = int32(p.ID), leader, int32(p.LeaderEpoch)
	out.Replicas, out.ISR, out.OfflineReplicas = p.Replicas, p.ISR, m.offline(topic, p)
	if m.version == 0 {
		out.Replicas, out.ISR = m.online(p.Replicas), m.online(p.ISR)
	}
	switch {
	case noListener && m.version >= 6:
		out.ErrorCode = kafkaproto.ErrListenerNotFound.Num
	case leader == controller.NoLeader:
		out.ErrorCode = kafkaproto.ErrLeaderNotAvailable.Num
	case len(out.Replicas) < len(p.Replicas) || len(out.ISR) < len(p.ISR):
		out.ErrorCode = kafkaproto.ErrReplicaNotAvailable.Num
	}
	return out
}

// listsFenced reports whether a fenced broker is still listed. After a controlled shutdown that is so only for the clients that need it,
// because requests of others would fail at its closed port.
func (m metadataBuilder) listsFenced(b *controller.Broker, l Liveness) bool {
	c := m.r.conn
	if b.ShuttingDown && !c.cachesStaleCoordinators() {
		return false
	}
	return b.ShuttingDown && b.ID == c.s.nodeID || l != nil && l.JustDied(b.ID)
}
