package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/internal/extension"
)

// UsageError is a mistake in the command line, such as a flag out of range or two flags that exclude each other. The process exits with 2
// for it, and with 1 forevery other error.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }

// Usagef makes a UsageError.
func Usagef(format string, args ...any) error {
	return &UsageError{fmt.Errorf(format, args...)}
}

// Explain writes an error as one line: what was attempted, Kafka's name of the error, and its text.
func Explain(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return oneLine(strings.Replace(err.Error(), context.DeadlineExceeded.Error(), "request timed out", 1))
	}
	return oneLine(err.Error())
}

func oneLine(s string) string {
	return EscapeControl(strings.Join(strings.Fields(s), " "))
}

// kafkaError makes an error of a code and the broker's message. The message, if there is one, replaces the general text of the code.
func kafkaError(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	err := kerr.TypedErrorForCode(code)
	if message != nil && *message != "" {
		return &brokerError{err, *message}
	}
	return err
}

type brokerError struct {
	kind    *kerr.Error
	message string
}

func (e *brokerError) Error() string { return e.kind.Message + ": " + e.message }
func (e *brokerError) Unwrap() error { return e.kind }

// BrokerError finds the error that a broker has returned, and its text: the broker's own, or else the general one of the error code.
// Without such an error, kind is nil.
func BrokerError(err error) (kind *kerr.Error, text string) {
	var own *brokerError
	if errors.As(err, &own) {
		return own.kind, own.message
	}
	if failure, ok := errors.AsType[*delivery.ProduceError](err); ok {
		return failure.Code, failure.Message
	}
	return extension.BrokerError(err)
}

func JoinInts(list []int32) string {
	parts := make([]string, len(list))
	for i, v := range list {
		parts[i] = fmt.Sprint(v)
	}
	return strings.Join(parts, ",")
}
