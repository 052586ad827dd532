package broker

// Rejections that are a client's own fault. Each is kept with its client for `streambus client`, and logged at a limited rate. Errors that
// clients handle in normal operation, such as those of a leader change or a rebalance, leave no trace.

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// untracedErrors are not retriable, but are routine, the broker's fault, or already traced with their ACL by traceDenial.
var untracedErrors = []*kafkaproto.Error{
	kafkaproto.ErrUnknownServerError, kafkaproto.ErrBrokerNotAvailable,
	kafkaproto.ErrOutOfOrderSequenceNumber, kafkaproto.ErrDuplicateSequenceNumber, kafkaproto.ErrUnknownProducerID, // these follow another error
	kafkaproto.ErrOperationNotAttempted,
	kafkaproto.ErrRebalanceInProgress, kafkaproto.ErrMemberIDRequired, kafkaproto.ErrIllegalGeneration, kafkaproto.ErrUnknownMemberID,
	kafkaproto.ErrFencedMemberEpoch, kafkaproto.ErrStaleMemberEpoch,
	kafkaproto.ErrTopicAuthorizationFailed, kafkaproto.ErrGroupAuthorizationFailed, kafkaproto.ErrClusterAuthorizationFailed,
	kafkaproto.ErrTransactionalIDAuthorizationFailed,
}

// batchErrors have messages that describe the batch, and name no other resource than its topic.
var batchErrors = []*kafkaproto.Error{
	kafkaproto.ErrMessageTooLarge, kafkaproto.ErrRecordListTooLarge, kafkaproto.ErrInvalidRecord, kafkaproto.ErrInvalidTimestamp,
	kafkaproto.ErrCorruptMessage, kafkaproto.ErrUnsupportedCompressionType, kafkaproto.ErrPolicyViolation,
}

func isClientFault(kind *kafkaproto.Error) bool {
	return kind != nil && !kind.Retriable && !slices.Contains(untracedErrors, kind)
}

// traceRejectedBatch traces the error of one partition of a Produce request.
func (r *request) traceRejectedBatch(key partitionKey, err error) {
	kind := kafkaproto.ErrorForCode(kafkaproto.Code(err))
	invalid := slices.Contains(batchErrors, kind)
	if r.client == nil || (!invalid && !isClientFault(kind)) {
		return
	}
	reason := kind.Text
	if records, ok := errors.AsType[*kafkaproto.RecordErrors](err); ok && len(records.Records) > 0 {
		reason = records.Records[0].Message
	} else if message := kafkaproto.Message(err); message != nil && invalid {
		reason = *message
	}
	e := clientlist.Error{Code: kind.Name, Reason: reason}
	if topic, err := findTopic(r.conn.s.quorum.Image(), key); err == nil {
		e.ResourceType, e.Resource = clientlist.OnTopic, topic.Name
	}
	r.traceError(e, slog.LevelWarn, "records rejected", e.Resource, "partition", key.partition)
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

// traceDenial traces a missing permission.
func (r *request) traceDenial(need permission, resource string, err error) {
	if r.client == nil || r.isOptionalDetail(need) {
		return
	}
	e := clientlist.Error{Code: errorName(kafkaproto.Code(err)), Resource: resource, Reason: "no " + need.operation.String() + " permission"}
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

// traceCode traces the error code of a request for a resource.
func (r *request) traceCode(code int16, resourceType, resource string) {
	if kind := kafkaproto.ErrorForCode(code); r.client != nil && isClientFault(kind) {
		r.traceError(clientlist.Error{Code: kind.Name, ResourceType: resourceType, Resource: resource, Reason: kind.Text}, slog.LevelInfo, "request rejected", "")
	}
}

// traceError traces the error of one partition of a Fetch request.
func (f *fetch) traceError(key partitionKey, err error) {
	if topic, unknown := findTopic(f.image, key); unknown == nil {
		f.r.traceCode(kafkaproto.Code(err), clientlist.OnTopic, topic.Name)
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
			r.traceCode(commitFault(resp), clientlist.OnGroup, req.Group)
		}
	case *kmsg.InitProducerIDResponse:
		if req, ok := r.req.(*kmsg.InitProducerIDRequest); ok && req.TransactionalID != nil {
			r.traceCode(resp.ErrorCode, clientlist.OnTransactionalID, *req.TransactionalID)
		}
	case *kmsg.AddPartitionsToTxnResponse: // only the versions that clients send have Topics
		if req, ok := r.req.(*kmsg.AddPartitionsToTxnRequest); ok {
			r.traceCode(addPartitionsFault(resp), clientlist.OnTransactionalID, req.TransactionalID)
		}
	case *kmsg.TxnOffsetCommitResponse:
		if req, ok := r.req.(*kmsg.TxnOffsetCommitRequest); ok {
			r.traceCode(txnCommitFault(resp), clientlist.OnTransactionalID, req.TransactionalID)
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

// commitFault returns the first error of a commit that is the client's fault, or 0.
func commitFault(resp *kmsg.OffsetCommitResponse) int16 {
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if code := resp.Topics[i].Partitions[j].ErrorCode; code != 0 && isClientFault(kafkaproto.ErrorForCode(code)) {
				return code
			}
		}
	}
	return 0
}

// txnCommitFault is commitFault for a transaction's offsets.
func txnCommitFault(resp *kmsg.TxnOffsetCommitResponse) int16 {
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if code := resp.Topics[i].Partitions[j].ErrorCode; code != 0 && isClientFault(kafkaproto.ErrorForCode(code)) {
				return code
			}
		}
	}
	return 0
}

// addPartitionsFault is commitFault for a transaction's partitions.
func addPartitionsFault(resp *kmsg.AddPartitionsToTxnResponse) int16 {
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if code := resp.Topics[i].Partitions[j].ErrorCode; code != 0 && isClientFault(kafkaproto.ErrorForCode(code)) {
				return code
			}
		}
	}
	return 0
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
