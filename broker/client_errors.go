package broker

// Rejections of a client's requests. Each is kept with its client for `streambus client`, and logged at a limited rate. Errors that clients
// overcome in normal operation, such as those of a leader change or a rebalance, leave no trace unless they persist.

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// untracedErrors are never listed.
var untracedErrors = []*kafkaproto.Error{
	kafkaproto.ErrUnknownServerError, kafkaproto.ErrBrokerNotAvailable,
	// These send the client to another broker, so this one cannot know whether a retry has succeeded.
	kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrFencedLeaderEpoch, kafkaproto.ErrNotCoordinator,
	// These follow another error.
	kafkaproto.ErrOutOfOrderSequenceNumber, kafkaproto.ErrDuplicateSequenceNumber, kafkaproto.ErrUnknownProducerID, kafkaproto.ErrOperationNotAttempted,
	// traceDenial has traced these with their ACL.
	kafkaproto.ErrTopicAuthorizationFailed, kafkaproto.ErrGroupAuthorizationFailed, kafkaproto.ErrClusterAuthorizationFailed,
	kafkaproto.ErrTransactionalIDAuthorizationFailed,
}

// rebalanceErrors are steps of the group protocols. They are failures only for a commit, and count as retriable there.
var rebalanceErrors = []*kafkaproto.Error{
	kafkaproto.ErrRebalanceInProgress, kafkaproto.ErrMemberIDRequired, kafkaproto.ErrIllegalGeneration, kafkaproto.ErrUnknownMemberID,
	kafkaproto.ErrFencedMemberEpoch, kafkaproto.ErrStaleMemberEpoch,
}

// describedErrors have messages that name the cause, and no other resource than the request's own.
var describedErrors = []*kafkaproto.Error{
	kafkaproto.ErrMessageTooLarge, kafkaproto.ErrRecordListTooLarge, kafkaproto.ErrInvalidRecord, kafkaproto.ErrInvalidTimestamp,
	kafkaproto.ErrCorruptMessage, kafkaproto.ErrUnsupportedCompressionType, kafkaproto.ErrPolicyViolation, kafkaproto.ErrNotEnoughReplicas,
	kafkaproto.ErrUnknownTopicOrPartition,
}

// listing is when an error is listed. A greater value is more urgent.
type listing int

const (
	neverListed listing = iota
	listedIfPersistent
	listedAtOnce
)

func (r *request) listingOf(code int16) listing {
	if code == 0 {
		return neverListed
	}
	kind, key := kafkaproto.ErrorForCode(code), kmsg.Key(r.header.Key)
	ofRebalance := slices.Contains(rebalanceErrors, kind)
	switch {
	case kind == nil || slices.Contains(untracedErrors, kind) || (ofRebalance && key != kmsg.OffsetCommit && key != kmsg.TxnOffsetCommit):
		return neverListed
	case kind == kafkaproto.ErrKafkaStorageError || kind == kafkaproto.ErrCorruptMessage: // retriable, but never routine
		return listedAtOnce
	case kind.Retriable || ofRebalance:
		return listedIfPersistent
	}
	return listedAtOnce
}

// noteOutcome notes the error code of a request for a resource, which is 0 for a success, and reports whether to list it.
func (r *request) noteOutcome(code int16, resource string, partition int32) bool {
	if r.client == nil {
		return false
	}
	target := clients.Target{API: r.api.name, Resource: resource, Partition: partition}
	when := r.listingOf(code)
	if when == listedIfPersistent {
		return r.client.Retrying(target, r.conn.instant())
	}
	r.client.Settled(target)
	return when == listedAtOnce
}

// describeError returns the entry for an error that is not nil.
func describeError(err error, resourceType, resource string) clientlist.Error {
	kind := kafkaproto.ErrorForCode(kafkaproto.Code(err))
	e := clientlist.Error{Code: kind.Name, ResourceType: resourceType, Resource: resource, Reason: kind.Text}
	if records, ok := errors.AsType[*kafkaproto.RecordErrors](err); ok && len(records.Records) > 0 {
		e.Reason = records.Records[0].Message
	} else if message := kafkaproto.Message(err); message != nil && slices.Contains(describedErrors, kind) {
		e.Reason = *message
	}
	return e
}

// traceRejectedBatch traces the error of one partition of a Produce request.
func (r *request) traceRejectedBatch(key partitionKey, err error) {
	name, existing := key.name, ""
	if topic, err := findTopic(r.conn.s.quorum.Image(), key); err == nil {
		name, existing = topic.Name, topic.Name
	}
	if name != "" && r.noteOutcome(kafkaproto.Code(err), name, key.partition) {
		r.traceError(describeError(err, clientlist.OnTopic, name), slog.LevelWarn, "records rejected", existing, "partition", key.partition)
	}
}

// isOptionalDetail reports whether a denial only removes a detail from a result, and so is no failure of the client. The command line and
// the HTTP APIs ask for details regardless of the user's permissions, and show what they get.
func (r *request) isOptionalDetail(need permission) bool {
	key := kmsg.Key(r.header.Key)
	isHTTP := r.conn.preauthenticated && !r.conn.forwarded
	switch {
	case key == kmsg.CreateTopics:
		return need == describeTopicConfigs // the topic has been created, and the response omits its configs
	case !isHTTP && textOf(r.header.ClientID) != kafkaproto.CommandLineClient:
		return false
	case key == kmsg.Metadata: // where a producer or consumer is first denied
		return false
	case key == kmsg.FindCoordinator: // where a group's member is first denied, but ListGroups shows all groups to a user with this permission
		return r.may(describeCluster, clusterResource)
	case key == kmsg.DescribeProducers:
		return true
	}
	return need.operation == kmsg.ACLOperationDescribe || need.operation == kmsg.ACLOperationDescribeConfigs
}

// traceDenial traces a missing permission. named is set if the request itself has the resource's name.
func (r *request) traceDenial(need permission, resource string, named bool, err error) {
	if r.client == nil || r.isOptionalDetail(need) {
		return
	}
	e := clientlist.Error{Code: errorName(kafkaproto.Code(err)), Resource: resource, Named: named, Reason: "no " + need.operation.String() + " permission"}
	switch need.resource {
	case kmsg.ACLResourceTypeTopic:
		e.ResourceType = clientlist.OnTopic
	case kmsg.ACLResourceTypeGroup:
		e.ResourceType = clientlist.OnGroup
	case kmsg.ACLResourceTypeTransactionalId:
		e.ResourceType = clientlist.OnTransactionalID
	default:
		e.Resource = ""
	}
	if need == idempotentWrite {
		e.Reason = "no WRITE permission on any topic"
	}
	r.traceError(e, slog.LevelInfo, "request denied", "")
}

// traceOutcome traces the result of a request for a resource. err is nil for a success.
func (r *request) traceOutcome(err error, resourceType, resource string, partition int32) {
	if r.noteOutcome(kafkaproto.Code(err), resource, partition) {
		r.traceError(describeError(err, resourceType, resource), slog.LevelInfo, "request rejected", "")
	}
}

// traceCode is traceOutcome for an error code.
func (r *request) traceCode(code int16, resourceType, resource string) {
	if r.noteOutcome(code, resource, 0) {
		r.traceError(describeError(kafkaproto.ErrorForCode(code), resourceType, resource), slog.LevelInfo, "request rejected", "")
	}
}

// traceOutcome traces the result of one partition of a Fetch request.
func (f *fetch) traceOutcome(p *sessionPartition, err error) {
	if f.r.client == nil {
		return
	}
	if p.part != nil {
		f.r.traceOutcome(err, clientlist.OnTopic, p.part.TopicName(), p.key.partition)
	} else if topic, unknown := findTopic(f.image, p.key); unknown == nil { // an unknown topic is traced by the Metadata request that follows
		f.r.traceOutcome(err, clientlist.OnTopic, topic.Name, p.key.partition)
	}
}

// traceResponse traces the errors that keep a client from joining its group, from committing offsets, or from using its transactional id.
func (r *request) traceResponse(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.JoinGroupResponse:
		if req, ok := r.req.(*kmsg.JoinGroupRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnGroup, req.Group)
		}
	case *kmsg.HeartbeatResponse:
		if req, ok := r.req.(*kmsg.HeartbeatRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnGroup, req.Group)
		}
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if req, ok := r.req.(*kmsg.ConsumerGroupHeartbeatRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnGroup, req.Group)
		}
	case *kmsg.ShareGroupHeartbeatResponse:
		if req, ok := r.req.(*kmsg.ShareGroupHeartbeatRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnGroup, req.GroupID)
		}
	case *kmsg.StreamsGroupHeartbeatResponse:
		if req, ok := r.req.(*kmsg.StreamsGroupHeartbeatRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnGroup, req.Group)
		}
	case *kmsg.OffsetCommitResponse:
		if req, ok := r.req.(*kmsg.OffsetCommitRequest); ok {
			code := firstListedCode(r, resp.Topics,
				func(t *kmsg.OffsetCommitResponseTopic) []kmsg.OffsetCommitResponseTopicPartition { return t.Partitions },
				func(p *kmsg.OffsetCommitResponseTopicPartition) int16 { return p.ErrorCode })
			r.traceCode(code, clientlist.OnGroup, req.Group)
		}
	case *kmsg.InitProducerIDResponse:
		if req, ok := r.req.(*kmsg.InitProducerIDRequest); ok && req.TransactionalID != nil {
			r.traceCode(resp.ErrorCode, clientlist.OnTransactionalID, *req.TransactionalID)
		}
	case *kmsg.AddPartitionsToTxnResponse: // only the versions that clients send have Topics
		if req, ok := r.req.(*kmsg.AddPartitionsToTxnRequest); ok {
			code := firstListedCode(r, resp.Topics,
				func(t *kmsg.AddPartitionsToTxnResponseTopic) []kmsg.AddPartitionsToTxnResponseTopicPartition {
					return t.Partitions
				},
				func(p *kmsg.AddPartitionsToTxnResponseTopicPartition) int16 { return p.ErrorCode })
			r.traceCode(code, clientlist.OnTransactionalID, req.TransactionalID)
		}
	case *kmsg.TxnOffsetCommitResponse:
		if req, ok := r.req.(*kmsg.TxnOffsetCommitRequest); ok {
			code := firstListedCode(r, resp.Topics,
				func(t *kmsg.TxnOffsetCommitResponseTopic) []kmsg.TxnOffsetCommitResponseTopicPartition {
					return t.Partitions
				},
				func(p *kmsg.TxnOffsetCommitResponseTopicPartition) int16 { return p.ErrorCode })
			r.traceCode(code, clientlist.OnTransactionalID, req.TransactionalID)
		}
	case *kmsg.AddOffsetsToTxnResponse:
		if req, ok := r.req.(*kmsg.AddOffsetsToTxnRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnTransactionalID, req.TransactionalID)
		}
	case *kmsg.EndTxnResponse:
		if req, ok := r.req.(*kmsg.EndTxnRequest); ok {
			r.traceCode(resp.ErrorCode, clientlist.OnTransactionalID, req.TransactionalID)
		}
	}
}

// firstListedCode returns the error code among a response's partitions that is listed soonest, or 0.
func firstListedCode[Topic, Partition any](r *request, topics []Topic, partitionsOf func(*Topic) []Partition, codeOf func(*Partition) int16) (code int16) {
	for i := range topics {
		partitions := partitionsOf(&topics[i])
		for j := range partitions {
			if next := codeOf(&partitions[j]); next != 0 && r.listingOf(next) > r.listingOf(code) {
				code = next
			}
		}
	}
	return code
}

// maxSimilarLines limits the lines per logInterval that differ only in what a client can choose freely, such as its id.
const maxSimilarLines = 5

func (d *clientDirectory) mayLog(key string, now time.Time) bool {
	for slot := range maxSimilarLines {
		allowed := d.logLimiter.mayLog(fmt.Sprint(slot, " ", key), now)
		if allowed {
			return true
		}
	}
	return false
}

// traceError keeps an error with the request's client, and logs it at a limited rate. topic, which must exist, has a limit of its own.
func (r *request) traceError(e clientlist.Error, level slog.Level, message, topic string, more ...any) {
	c := r.conn
	e.API = r.api.name
	due := r.client.Failed(e, c.instant())
	if !due {
		return
	}
	principal := r.principal.String()
	due = c.s.clients.mayLog(c.ip+" "+principal+" "+e.Code+" "+topic, c.s.env.Clock.Now())
	if !due {
		return
	}
	fields := []any{"client", clientlist.Name(textOf(r.header.ClientID)), "peer", c.remote, "principal", principal, "api", e.API}
	if e.ResourceType == clientlist.OnTransactionalID {
		fields = append(fields, "transactionalId", clientlist.Name(e.Resource))
	} else if e.ResourceType != "" {
		fields = append(fields, e.ResourceType, clientlist.Name(e.Resource))
	}
	c.s.log.Log(r.ctx, level, message, slices.Concat(fields, more, []any{"error", e.Code, "reason", e.Reason})...)
}

// muteFor mutes the connection because of a quota, and keeps that with the client. Throttling is no rejection, so it is not logged.
func (r *request) muteFor(kind security.QuotaKind, d time.Duration) {
	added := r.conn.mute(d)
	if r.client == nil {
		return
	}
	now := r.conn.instant()
	r.client.Throttled(added, now)
	r.client.Failed(clientlist.Error{Code: clientlist.Throttled, API: r.api.name, Reason: "exceeds its " + kind.String() + " quota"}, now)
}

// traceConnection keeps the reason why a connection ends with its client, which may not have authenticated. The caller logs it. Only the
// reader may call it.
func (c *conn) traceConnection(code, reason string) {
	now := c.instant()
	e := clientlist.Error{Code: code, Reason: reason}
	switch {
	case c.tracking.principal != nil:
		c.tracking.client.Failed(e, now)
	case !c.forwarded:
		client := c.s.clients.Attach(c.clientKey(), false, now)
		client.Uses(c.softwareLabel(), c.listener)
		client.Connected()
		client.Failed(e, now)
		client.Detach(false, now)
	}
}

// rejectedError marks a connection that was closed because of what its client has sent. The client will reconnect and send it again.
type rejectedError struct{ error }

func (e rejectedError) Unwrap() error { return e.error }

// reject closes the connection because of what the client has sent. Only the reader may call it.
func (c *conn) reject(reason error) {
	c.traceConnection(clientlist.ConnectionClosed, reason.Error())
	c.drain(rejectedError{reason})
}

// traceLogin keeps a failed authentication with its client. The list reveals no more of the cause than the client has learned.
func (c *conn) traceLogin(mechanism string, err error) {
	reason := security.LoginErrorText(err, mechanism, c.sasl.mechanism != nil)
	switch {
	case errors.Is(err, security.ErrProviderUnavailable):
		reason = security.ErrProviderUnavailable.Error()
	case errors.Is(err, kafkaproto.ErrUnsupportedSaslMechanism):
		reason = err.Error()
	}
	if failure, ok := errors.AsType[*security.LoginError](err); ok && failure.User != "" {
		reason = fmt.Sprintf("user %.64q: %s", failure.User, reason)
	}
	c.traceConnection(kafkaproto.ErrSaslAuthenticationFailed.Name, reason)
}
