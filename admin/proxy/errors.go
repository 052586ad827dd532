package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// failure is an error response.
type failure struct {
	status  int
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (f *failure) Error() string { return f.Message }

// Error codes of Confluent's API. An error without one repeats its HTTP status.
const (
	codeUnauthenticated = 40101
	codeForbidden       = 40301
	codeNoTopic         = 40401
	codeNoPartition     = 40402
	codeNoConsumer      = 40403
	codeOtherFormat     = 40601
	codeExists          = 40902
	codeState           = 40903
	codeInvalid         = 42204
	codeKafka           = 50002
	codeRetriable       = 50003
)

var (
	errNoPartition = &failure{http.StatusNotFound, codeNoPartition, "Partition not found."}
	errNoConsumer  = &failure{http.StatusNotFound, codeNoConsumer, "Consumer instance not found."}
	errNotReading  = illegalState("Consumer is not subscribed to any topics or assigned any partitions")
	errMixedModes  = illegalState("Subscription to topics, partitions and pattern are mutually exclusive")
	errStopping    = &failure{http.StatusServiceUnavailable, codeRetriable, "Retriable Kafka error: the node is stopping"}
)

// statusError returns an error whose code is its HTTP status.
func statusError(status int, format string, args ...any) error {
	return &failure{status, status, fmt.Sprintf(format, args...)}
}

func badRequest(format string, args ...any) error {
	return statusError(http.StatusBadRequest, format, args...)
}

func unprocessable(format string, args ...any) error {
	return statusError(http.StatusUnprocessableEntity, format, args...)
}

func illegalState(format string, args ...any) error {
	return &failure{http.StatusConflict, codeState, "Illegal state: " + fmt.Sprintf(format, args...)}
}

// failureOf converts an error to a response.
func failureOf(err error) *failure {
	var own *failure
	if errors.As(err, &own) {
		return own
	}
	if lost, ok := errors.AsType[*delivery.NotAssignedError](err); ok {
		return &failure{http.StatusConflict, codeState, fmt.Sprintf("Illegal state: No current assignment for partition %s-%d", lost.Topic, lost.Partition)}
	}
	detail := rpc.DetailOf(rpc.Error(err))
	kind := kafkaproto.ErrorForCode(int16(detail.Number))
	switch {
	case errors.Is(err, security.ErrProviderUnavailable):
		return &failure{http.StatusServiceUnavailable, http.StatusServiceUnavailable, detail.Message}
	case kind == kafkaproto.ErrSaslAuthenticationFailed:
		return &failure{http.StatusUnauthorized, codeUnauthenticated, detail.Message}
	case strings.HasSuffix(kind.Name, "_AUTHORIZATION_FAILED"):
		return &failure{http.StatusForbidden, codeForbidden, detail.Message}
	case kind == kafkaproto.ErrUnknownTopicOrPartition || kind == kafkaproto.ErrUnknownTopicID:
		return &failure{http.StatusNotFound, codeNoTopic, "Topic not found."}
	case kind == kafkaproto.ErrThrottlingQuotaExceeded:
		return &failure{http.StatusTooManyRequests, http.StatusTooManyRequests, detail.Message}
	case detail.Retriable:
		return &failure{http.StatusInternalServerError, codeRetriable, "Retriable Kafka error: " + detail.Message}
	}
	return &failure{http.StatusInternalServerError, codeKafka, "Kafka error: " + detail.Message}
}
