package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"regexp"
	"strings"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connectproto"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/audit"
)

// Every error that the API returns is a Kafka error: either a broker's, or the closest match for the cause. This table determines the RPC
// status code from it.
var codes = map[connect.Code][]*kafkaproto.Error{
	connect.CodeUnauthenticated: {kafkaproto.ErrSaslAuthenticationFailed},
	connect.CodePermissionDenied: {
		kafkaproto.ErrTopicAuthorizationFailed, kafkaproto.ErrGroupAuthorizationFailed, kafkaproto.ErrClusterAuthorizationFailed,
		kafkaproto.ErrTransactionalIDAuthorizationFailed, kafkaproto.ErrDelegationTokenAuthorizationFailed, kafkaproto.ErrPolicyViolation,
	},
	connect.CodeNotFound: {
		kafkaproto.ErrUnknownTopicOrPartition, kafkaproto.ErrUnknownTopicID, kafkaproto.ErrGroupIDNotFound, kafkaproto.ErrTransactionalIDNotFound,
		kafkaproto.ErrResourceNotFound, kafkaproto.ErrLogDirNotFound, kafkaproto.ErrBrokerIDNotRegistered,
	},
	connect.CodeAlreadyExists: {kafkaproto.ErrTopicAlreadyExists, kafkaproto.ErrDuplicateResource},
	connect.CodeFailedPrecondition: {
		kafkaproto.ErrNonEmptyGroup, kafkaproto.ErrGroupSubscribedToTopic, kafkaproto.ErrSecurityDisabled, kafkaproto.ErrTopicDeletionDisabled,
		kafkaproto.ErrInvalidTxnState, kafkaproto.ErrProducerFenced, kafkaproto.ErrFeatureUpdateFailed, kafkaproto.ErrGroupDeletionFailed,
		kafkaproto.ErrUnknownMemberID, kafkaproto.ErrFencedInstanceID,
	},
	connect.CodeOutOfRange:        {kafkaproto.ErrOffsetOutOfRange},
	connect.CodeResourceExhausted: {kafkaproto.ErrThrottlingQuotaExceeded, kafkaproto.ErrGroupMaxSizeReached},
	connect.CodeDeadlineExceeded:  {kafkaproto.ErrRequestTimedOut},
	connect.CodeUnavailable:       {kafkaproto.ErrBrokerNotAvailable},
	connect.CodeUnimplemented:     {kafkaproto.ErrUnsupportedVersion},
	connect.CodeInternal:          {kafkaproto.ErrUnknownServerError},
}

func codeOf(kind *kafkaproto.Error) connect.Code {
	for code, kinds := range codes {
		for _, k := range kinds {
			if k == kind {
				return code
			}
		}
	}
	if kind.Retriable {
		return connect.CodeUnavailable
	}
	return connect.CodeInvalidArgument
}

// kinds maps connect's own error codes to Kafka's errors.
var kinds = map[connect.Code]*kafkaproto.Error{
	connect.CodeUnimplemented: kafkaproto.ErrUnsupportedVersion, connect.CodeResourceExhausted: kafkaproto.ErrMessageTooLarge,
	connect.CodeDeadlineExceeded: kafkaproto.ErrRequestTimedOut, connect.CodeCanceled: kafkaproto.ErrNetworkException, connect.CodeUnavailable: kafkaproto.ErrNetworkException,
}

var (
	errStopping = kafkaproto.ErrNetworkException.With("the node is stopping")
	errLogin    = kafkaproto.ErrSaslAuthenticationFailed.With("authentication required: log in as a Kafka user")
)

func limitError(format string, args ...any) error {
	return kafkaproto.ErrThrottlingQuotaExceeded.With(format, args...)
}

func invalid(format string, args ...any) error {
	return kafkaproto.ErrInvalidRequest.With(format, args...)
}

// resumable ends a stream to report something. The same call succeeds afterwards, regardless of the error code.
type resumable struct{ error }

func (e resumable) Unwrap() error { return e.error }

// Error converts any error to an RPC error, with a v1.Error as its detail.
func Error(err error) *connect.Error {
	detail := detailOf(err)
	code := codeOf(kafkaproto.ErrorForCode(int16(detail.Number)))
	if _, ok := errors.AsType[resumable](err); ok {
		code = connect.CodeUnavailable
	}
	var own *connect.Error
	if errors.As(err, &own) {
		if len(own.Details()) > 0 {
			return own
		}
		code = own.Code()
	}
	e := connect.NewError(code, detail.Message).WithCause(err)
	if d, failed := connectproto.NewErrorDetail(detail); failed == nil {
		e = e.WithDetail(d)
	}
	return e
}

// DetailOf returns the v1.Error of an error that Error has made.
func DetailOf(err *connect.Error) *v1.Error {
	for _, d := range err.Details() {
		if m, failed := connectproto.UnmarshalErrorDetail(d); failed == nil {
			if detail, ok := m.(*v1.Error); ok {
				return detail
			}
		}
	}
	return detailOf(err)
}

// maxMessageBytes limits an error message, which may repeat the request, and which gRPC sends in a trailer.
const maxMessageBytes = 16 << 10

func detailOf(err error) *v1.Error {
	list := unjoin(err)
	kind := kindOf(list[0])
	var texts []string
	size := 0
	for i, e := range list {
		if size >= maxMessageBytes {
			texts = append(texts, fmt.Sprintf("and %d more errors", len(list)-i))
			break
		}
		texts = append(texts, audit.Truncate(textOf(e), maxMessageBytes))
		size += len(texts[i])
	}
	_, resumes := errors.AsType[resumable](list[0])
	detail := &v1.Error{Name: kind.Name, Number: int32(kind.Num), Retriable: kind.Retriable || resumes, Message: strings.Join(texts, "; ")}
	if failure, ok := errors.AsType[*delivery.ProduceError](err); ok {
		detail.MayBeStored = &failure.MayBeStored
	}
	if _, ok := errors.AsType[storedRecords](err); ok {
		detail.MayBeStored = new(true)
	}
	return detail
}

// errorsOf converts each of the errors joined in err.
func errorsOf(err error) (list []*v1.Error) {
	if err == nil {
		return nil
	}
	for _, e := range unjoin(err) {
		list = append(list, detailOf(e))
	}
	return list
}

var joined = reflect.TypeOf(errors.Join(io.EOF))

// unjoin returns the errors that errors.Join has joined, at least one.
func unjoin(err error) (list []error) {
	if reflect.TypeOf(err) != joined {
		return []error{err}
	}
	for _, e := range err.(interface{ Unwrap() []error }).Unwrap() {
		list = append(list, unjoin(e)...)
	}
	return list
}

func kindOf(err error) *kafkaproto.Error {
	var own *kafkaproto.Error
	var usage *operations.UsageError
	var network net.Error
	var call *connect.Error
	if brokerErr, _ := operations.BrokerError(err); brokerErr != nil {
		return kafkaproto.ErrorForCode(brokerErr.Code)
	}
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &usage):
		return kafkaproto.ErrInvalidRequest
	case errors.As(err, &call):
		if kind := kinds[call.Code()]; kind != nil {
			return kind
		}
	case errors.Is(err, context.DeadlineExceeded):
		return kafkaproto.ErrRequestTimedOut
	case errors.Is(err, context.Canceled), errors.Is(err, io.EOF), errors.As(err, &network),
		errors.Is(err, kgo.ErrClientClosed), errors.Is(err, io.ErrClosedPipe), errors.Is(err, io.ErrUnexpectedEOF), kgo.IsRetryableBrokerErr(err):
		return kafkaproto.ErrNetworkException
	case errors.As(err, new(*delivery.NotAssignedError)):
		return kafkaproto.ErrRebalanceInProgress
	}
	return kafkaproto.ErrInvalidRequest // the request is not valid in the cluster's current state
}

// flags matches flags such as --to-earliest in the CLI's messages. Request fields have the same names, in camel case.
var flags = regexp.MustCompile(`--([a-z]+)((?:-[a-z]+)*)`)

func textOf(err error) string {
	var call *connect.Error
	if errors.As(err, &call) {
		return call.Message()
	}
	text := strings.TrimPrefix(operations.Explain(err), kindOf(err).Name+": ") // the name has its own field
	var usage *operations.UsageError
	if !errors.As(err, &usage) {
		return text
	}
	return flags.ReplaceAllStringFunc(text, func(flag string) string {
		words := strings.Split(flag[2:], "-")
		for i, w := range words[1:] {
			words[i+1] = strings.ToUpper(w[:1]) + w[1:]
		}
		return strings.Join(words, "")
	})
}

// recovered converts a panic to an error.
func recovered(p any) error {
	return kafkaproto.ErrUnknownServerError.With("internal error in the admin API: %s", fmt.Sprint(p))
}
