package broker

// FindCoordinator (key 10): returns the coordinator of a group, a transactional id or a share partition
//
// Versions: 0-6. Key types from 1, batched keys (KIP-699) from 4, share coordinators (KIP-932) from 6.
//
// Behaviour:
//   - The coordinator is the leader of the partition to which the key hashes, in __consumer_offsets,
//     __transaction_state or __share_group_state.
//   - If that topic does not exist, it is created regardless of auto.create.topics.enable, and the request waits for
//     it. Kafka instead returns COORDINATOR_NOT_AVAILABLE, and the client has to retry.
//   - From version 4 on, each key has its own error.
//   - A share coordinator's key is "group:topicId:partition". Before version 6, such keys get INVALID_REQUEST.

import (
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/kafkaproto"
)

// Coordinator key types, as encoded in requests.
const (
	groupCoordinator       int8 = 0
	transactionCoordinator int8 = 1
	shareCoordinator       int8 = 2
)

// The first versions with batched keys and with share coordinators.
const (
	batchedCoordinators = 4
	shareCoordinators   = 6
)

// errCoordinatorType uses Kafka's generic message for INVALID_REQUEST.
var errCoordinatorType = kafkaproto.ErrInvalidRequest.With("This most likely occurs because of a request being malformed by the client library " +
	"or the message was sent to an incompatible broker. See the broker logs for more details.")

// coordinator is the result for one key: the coordinator's address, or an error.
type coordinator struct {
	id          int32
	at          controller.Listener
	err         error
	withMessage bool // a batched response includes the error's message
}

func handleFindCoordinator(s *Server, r *request) {
	req := r.req.(*kmsg.FindCoordinatorRequest)
	if req.CoordinatorType == transactionCoordinator {
		r.conn.awaitCoordinatorQueryInterval()
	}
	resp := kmsg.NewPtrFindCoordinatorResponse()
	isolation := newIsolation(s.partitions, s.nodeID, true) // an unconfirmed coordinator serves nothing
	defer func() {
		if isolation.redirects(r.conn) {
			r.conn.drain(errRedirected)
		}
	}()
	if req.Version < batchedCoordinators {
		c := s.findCoordinator(r, req, req.CoordinatorKey, isolation)
		resp.NodeID, resp.Host, resp.Port = c.id, c.at.Host, c.at.Port
		resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(c.err), coordinatorMessage(c.err)
		if c.err == nil {
			resp.ErrorMessage = kmsg.StringPtr("NONE") // Kafka's text for no error
		}
		r.reply(resp)
		return
	}
	resp.Coordinators = make([]kmsg.FindCoordinatorResponseCoordinator, len(req.CoordinatorKeys))
	for i, key := range req.CoordinatorKeys {
		c := s.findCoordinator(r, req, key, isolation)
		out := &resp.Coordinators[i]
		out.Default()
		out.Key, out.NodeID, out.Host, out.Port, out.ErrorCode = key, c.id, c.at.Host, c.at.Port, kafkaproto.Code(c.err)
		if out.ErrorMessage = kmsg.StringPtr(""); c.withMessage { // as in Kafka, other errors have an empty message
			out.ErrorMessage = coordinatorMessage(c.err)
		}
	}
	r.reply(resp)
}

// coordinatorMessage returns an error's own message, or else the general message of its code.
func coordinatorMessage(err error) *string {
	if m := kafkaproto.Message(err); m != nil || err == nil {
		return m
	}
	return kmsg.StringPtr(kafkaproto.ErrorForCode(kafkaproto.Code(err)).Text)
}

func (s *Server) findCoordinator(r *request, req *kmsg.FindCoordinatorRequest, key string, isolation *isolation) coordinator {
	none := noCoordinator(nil)
	name := kafkaproto.OffsetsTopic
	switch req.CoordinatorType { // 0 in version 0
	case groupCoordinator:
		if none.err = r.authorize(describeGroup, key); none.err == nil && keepsOldCoordinator(r, key) {
			none.err = kafkaproto.ErrCoordinatorNotAvailable
		}
	case transactionCoordinator:
		name, none.err = kafkaproto.TransactionsTopic, r.authorize(describeTransactionalID, key)
	case shareCoordinator:
		name = kafkaproto.ShareGroupsTopic
		if none.err = r.authorize(clusterAction, clusterResource); none.err == nil || req.Version < shareCoordinators {
			none.err = checkShareKey(req.Version, key)
		}
	default:
		none.err, none.withMessage = errCoordinatorType, true
	}
	if none.err != nil {
		return none
	}
	if c, ok := coordinatorOfStandby(r, req.CoordinatorType, name, key); ok {
		return c
	}
	c := s.locateCoordinator(r, name, key, isolation)
	switch req.CoordinatorType {
	case groupCoordinator:
		r.traceOutcome(c.err, clientlist.OnGroup, key, 0)
	case transactionCoordinator:
		r.traceOutcome(c.err, clientlist.OnTransactionalID, key, 0)
	}
	return c
}

// locateCoordinator returns the leader of the key's partition in the coordinator's topic.
func (s *Server) locateCoordinator(r *request, name, key string, isolation *isolation) coordinator {
	topic := s.coordinatorTopic(name)
	if topic == nil {
		return noCoordinator(kafkaproto.ErrCoordinatorNotAvailable)
	}
	t := r.conn.topology(s.quorum.Image())
	p := topic.Partitions[kafkaproto.CoordinatorPartition(key, int32(len(topic.Partitions)))]
	leader := p.Leader
	if b, ok := t.image.Broker(leader); ok && t.isAlive(leader) && !isolation.hides(kafkaproto.TopicPartition{Topic: topic.ID, Partition: p.ID}, leader) {
		at, _ := t.address(b)
		return coordinator{id: t.target(topic, p), at: at}
	}
	return noCoordinator(kafkaproto.ErrCoordinatorNotAvailable)
}

func noCoordinator(err error) coordinator {
	return coordinator{id: controller.NoLeader, at: controller.Listener{Port: -1}, err: err}
}

// coordinatorTopic returns a coordinator's topic. It creates the topic if it is missing, and returns nil if that fails.
func (s *Server) coordinatorTopic(name string) *controller.Topic {
	image := s.quorum.Image()
	if t, ok := image.Topic(name); ok {
		return t
	}
	results, err := s.createOnDemand([]controller.CreateTopic{s.topicOnDemand(name, image)})
	if err == nil && len(results) == 1 {
		err = results[0].Err
	}
	t, ok := s.quorum.Image().Topic(name)
	switch {
	case !ok:
		s.log.Warn("cannot create coordinator topic", "topic", name, "error", err)
		return nil
	case err == nil:
		s.log.Info("coordinator topic created", "topic", name, "partitions", len(t.Partitions))
	}
	return t // the topic exists, so any error means that another request created it
}

// checkShareKey returns INVALID_REQUEST unless key is a valid share coordinator key.
func checkShareKey(version int16, key string) error {
	if version < shareCoordinators {
		return kafkaproto.ErrInvalidRequest
	}
	group, rest, ok := cutLast(key, 2)
	if !ok || group == "" {
		return kafkaproto.ErrInvalidRequest
	}
	if _, err := kafkaproto.ParseTopicID(rest[0]); err != nil {
		return kafkaproto.ErrInvalidRequest
	}
	if n, err := strconv.ParseInt(rest[1], 10, 32); err != nil || n < 0 {
		return kafkaproto.ErrInvalidRequest
	}
	return nil
}

// cutLast splits a key at its last n colons. It starts from the end because a group id may contain colons.
func cutLast(key string, n int) (head string, parts []string, ok bool) {
	parts = make([]string, n)
	for i := n - 1; i >= 0; i-- {
		at := strings.LastIndexByte(key, ':')
		if at < 0 {
			return "", nil, false
		}
		key, parts[i] = key[:at], key[at+1:]
	}
	return key, parts, true
}
