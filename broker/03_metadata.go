package broker

// Metadata (key 3): returns the brokers, the controller and partition leaders for the client's listener
//
// Versions: 0-13. Offline replicas (KIP-112) from 5, LISTENER_NOT_FOUND from 6, leader epochs from 7, authorized operations (KIP-430) from
// 8 (for the cluster up to 10), topic ids (KIP-516) in responses from 10 and in requests from 12.
//
// Behaviour:
//   - Null asks for all topics; in version 0 an empty list does.
//   - A topic that does not exist is created if auto.create.topics.enable and the request (KIP-361, version 4) allow it. Kafka answers the
//     first request for it with a retriable error. Here the response has the topic, because Submit returns when this node has it.
//   - Version 0 omits brokers that are not alive, and says REPLICA_NOT_AVAILABLE.
//   - A crashed broker stays listed for one session timeout, as in Kafka, but leads no partitions.
//   - An isolated broker does not name itself as a leader (isolation.go).
//   - The controller is any broker that takes admin requests, as with KRaft: each forwards them.

import (
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// firstWithTopicIDs is the first version in which a client may ask by id.
const firstWithTopicIDs = 12

func handleMetadata(s *Server, r *request) {
	req := r.req.(*kmsg.MetadataRequest)
	if err := checkMetadataTopics(req); err != nil {
		r.fail(err)
		return
	}
	failed := s.createMissing(r, req)
	if s.node.catchUp != nil && !s.knowsAll(req) {
		s.node.catchUp(r.ctx) // it may have been created by way of another node just now
	}
	if s.liveness != nil {
		s.liveness.AwaitFencing(r.ctx)
	}
	m := describer{
		topology: r.conn.topology(s.quorum.Image()), r: r, version: req.Version,
		tellsOperations: req.Version >= 8 && req.IncludeTopicAuthorizedOperations, isolation: newIsolation(s.partitions, s.nodeID),
	}
	if sentOn(r, m.image) != nil {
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
	resp.Brokers = m.brokers(s.liveness)
	resp.ClusterID = kmsg.StringPtr(s.node.clusterID())
	resp.ControllerID = s.controllerID(m.topology)
	if req.Version >= 8 && req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = r.operationsOnCluster()
	}
	if asksForAll(req) {
		m.topology = m.forMany()
		resp.Topics = make([]kmsg.MetadataResponseTopic, 0, m.image.NumTopics())
		for t := range m.image.Topics() {
			if r.may(describeTopic, t.Name) {
				resp.Topics = append(resp.Topics, m.topic(t, nil))
			}
		}
	} else {
		resp.Topics = m.asked(req, failed)
	}
	if m.isolation.redirects(r.conn) {
		m.isolation.unlist(resp)
		defer r.conn.drain()
	}
	r.reply(resp)
}

// knowsAll says whether every topic that is asked for by name or id is known here.
func (s *Server) knowsAll(req *kmsg.MetadataRequest) bool {
	image := s.quorum.Image()
	for i := range req.Topics {
		if _, err := findTopic(image, keyOf(&req.Topics[i])); err != nil {
			return false
		}
	}
	return true
}

// keyOf is how a request names a topic.
func keyOf(t *kmsg.MetadataRequestTopic) sessionKey {
	k := sessionKey{byID: t.TopicID != [16]byte{}, id: t.TopicID}
	if !k.byID && t.Topic != nil {
		k.name = *t.Topic
	}
	return k
}

func asksForAll(req *kmsg.MetadataRequest) bool {
	return req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
}

// checkMetadataTopics refuses ids and null names where they have no meaning yet.
func checkMetadataTopics(req *kmsg.MetadataRequest) error {
	if req.Version >= firstWithTopicIDs {
		return nil
	}
	for i := range req.Topics {
		if req.Topics[i].Topic == nil {
			return kafkaproto.ErrInvalidRequest.With("a topic's name can't be null in version %d", req.Version)
		}
		if req.Topics[i].TopicID != [16]byte{} {
			return kafkaproto.ErrInvalidRequest.With("topic ids are not supported in version %d", req.Version)
		}
	}
	return nil
}

// describer makes the parts of a Metadata answer out of the image.
type describer struct {
	topology
	r               *request
	version         int16
	tellsOperations bool
	isolation       *isolation
}

func (m describer) brokers(l Liveness) []kmsg.MetadataResponseBroker {
	brokers := []kmsg.MetadataResponseBroker{}
	for b := range m.named() {
		if address, ok := m.address(b); ok && (!b.Fenced || l != nil && l.JustDied(b.ID)) {
			out := kmsg.NewMetadataResponseBroker()
			out.NodeID, out.Host, out.Port, out.Rack = b.ID, address.Host, address.Port, b.Rack
			brokers = append(brokers, out)
		}
	}
	return brokers
}

// asked answers for the topics that were named, each once. failed are the topics that could not be created.
func (m describer) asked(req *kmsg.MetadataRequest, failed map[string]error) []kmsg.MetadataResponseTopic {
	topics := make([]kmsg.MetadataResponseTopic, 0, len(req.Topics))
	answered := make(map[sessionKey]bool, len(req.Topics))
	for i := range req.Topics {
		k := keyOf(&req.Topics[i])
		if answered[k] {
			continue
		}
		answered[k] = true
		denied := m.r.authorizeTopic(describeTopic, m.image, k)
		switch t, err := findTopic(m.image, k); {
		case denied != nil && k.byID:
			topics = append(topics, m.missing(k.id, nil, denied))
		case denied != nil: // nothing but the error is told
			out := m.missing(k.id, nil, denied)
			out.Topic = &k.name
			topics = append(topics, out)
		case err == nil:
			topics = append(topics, m.topic(t, nil))
		case k.byID:
			topics = append(topics, m.missing(k.id, nil, err))
		case req.Topics[i].Topic == nil:
			topics = append(topics, m.missing(k.id, nil, kafkaproto.ErrUnknownTopicID))
		default:
			topics = append(topics, m.missing(k.id, &k.name, whyMissing(k.name, failed)))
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
	return kafkaproto.ErrUnknownTopicOrPartition
}

func (m describer) missing(id kafkaproto.TopicID, name *string, err error) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.ErrorCode, out.TopicID, out.Topic = kafkaproto.Code(err), id, name
	out.Partitions = []kmsg.MetadataResponseTopicPartition{}
	if name != nil {
		out.IsInternal, out.AuthorizedOperations = kafkaproto.InternalTopic(*name), m.operationsOn(*name)
	}
	return out
}

// topic describes a topic. Its partitions take the place of those in a slice that is free to be used again.
func (m describer) topic(t *controller.Topic, free []kmsg.MetadataResponseTopicPartition) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID, out.IsInternal = &t.Name, t.ID, t.Internal
	out.AuthorizedOperations = m.operationsOn(t.Name)
	out.Partitions = slices.Grow(free[:0], len(t.Partitions))
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, m.partition(t.ID, p))
	}
	return out
}

// Topics returns what Metadata would answer to somebody who has no connection to a server and asks for all topics. What it yields is valid until it
// yields the next topic, but for names, replicas and in-sync replicas, which belong to the image.
func Topics(c *config.Config, q Quorum, who security.Client) iter.Seq[*kmsg.MetadataResponseTopic] {
	image, may := q.Image(), Rights(c, q, who)
	m := describer{topology: topology{image: image, byID: true}.forMany(), version: (&kmsg.MetadataRequest{}).MaxVersion()}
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

// operationsOn is what the client may do with a topic, if it asked for that.
func (m describer) operationsOn(topic string) int32 {
	if !m.tellsOperations {
		return notAsked
	}
	return m.r.operations(kmsg.ACLResourceTypeTopic, topic, topicOperations)
}

func (m describer) partition(topic kafkaproto.TopicID, p *controller.Partition) kmsg.MetadataResponseTopicPartition {
	out := kmsg.NewMetadataResponseTopicPartition()
	leader, noListener := m.leader(p)
	if m.isolation.hides(kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}, p.Leader) {
		leader = controller.NoLeader
	}
	out.Partition, out.Leader, out.LeaderEpoch = int32(p.ID), leader, int32(p.LeaderEpoch)
	out.Replicas, out.ISR, out.OfflineReplicas = p.Replicas, p.ISR, m.offline(p.Replicas)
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
