package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
)

// javaError is an error as Java's tools name it: the class of an exception and its message. Scripts look for both.
type javaError struct{ class, message string }

func (e javaError) Error() string { return e.message }

func illegalArgument(format string, args ...any) error {
	return javaError{"java.lang.IllegalArgumentException", fmt.Sprintf(format, args...)}
}

func kafkaException(format string, args ...any) error {
	return javaError{"org.apache.kafka.common.KafkaException", fmt.Sprintf(format, args...)}
}

func commandFailed(format string, args ...any) error {
	return javaError{"org.apache.kafka.tools.AdminCommandFailedException", fmt.Sprintf(format, args...)}
}

func operationFailed(format string, args ...any) error {
	return javaError{"org.apache.kafka.tools.AdminOperationException", fmt.Sprintf(format, args...)}
}

const terseException = "org.apache.kafka.tools.TerseException"

// terse is an error that is printed without its class.
func terse(format string, args ...any) error {
	return javaError{terseException, fmt.Sprintf(format, args...)}
}

// qualified is Java's Throwable.toString, safe for a terminal.
func (e javaError) qualified() string { return e.class + ": " + operations.EscapeControl(e.message) }

// responseError converts the error code and optional message of a response.
func responseError(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	e := asJava(kerr.ErrorForCode(code))
	e.message = cmp.Or(deref(message), e.message)
	return e
}

// failureText is the message of an error and the first line of its stack trace. Java's admin client wraps the errors of brokers.
func failureText(err error) string {
	e := asJava(err)
	switch {
	case e.class == terseException:
		return operations.EscapeControl(e.message)
	case strings.HasPrefix(e.class, "org.apache.kafka.common.errors."):
		return e.qualified() + "\njava.util.concurrent.ExecutionException: " + e.qualified()
	}
	return operations.EscapeControl(e.message) + "\n" + e.qualified()
}

// failTerse prints an error in the usual format of Kafka's tools.
func failTerse(c *call, err error) int {
	fmt.Fprintln(c.Err, failureText(err))
	return 1
}

// exceptions are the classes that Kafka's Java client has for an error code, where their names don't follow from the code's.
var exceptions = map[string]string{
	"UNKNOWN_SERVER_ERROR": "UnknownServerException", "CORRUPT_MESSAGE": "CorruptRecordException", "REQUEST_TIMED_OUT": "TimeoutException",
	"MESSAGE_TOO_LARGE": "RecordTooLargeException", "STALE_CONTROLLER_EPOCH": "ControllerMovedException", "NETWORK_EXCEPTION": "NetworkException",
	"OFFSET_METADATA_TOO_LARGE": "OffsetMetadataTooLarge", "INVALID_TOPIC_EXCEPTION": "InvalidTopicException",
	"RECORD_LIST_TOO_LARGE": "RecordBatchTooLargeException", "TOPIC_ALREADY_EXISTS": "TopicExistsException",
	"INVALID_CONFIG": "InvalidConfigurationException", "OUT_OF_ORDER_SEQUENCE_NUMBER": "OutOfOrderSequenceException",
	"DUPLICATE_SEQUENCE_NUMBER": "DuplicateSequenceException", "INVALID_PRODUCER_ID_MAPPING": "InvalidPidMappingException",
	"INVALID_TRANSACTION_TIMEOUT": "InvalidTxnTimeoutException", "KAFKA_STORAGE_ERROR": "KafkaStorageException",
	"SASL_AUTHENTICATION_FAILED": "SaslAuthenticationException", "DELEGATION_TOKEN_AUTH_DISABLED": "DelegationTokenDisabledException",
	"DELEGATION_TOKEN_REQUEST_NOT_ALLOWED": "UnsupportedByAuthenticationException", "NON_EMPTY_GROUP": "GroupNotEmptyException",
	"PRINCIPAL_DESERIALIZATION_FAILURE": "PrincipalDeserializationException", "FETCH_SESSION_TOPIC_ID_ERROR": "FetchSessionTopicIdException",
	"INVALID_REGULAR_EXPRESSION": "InvalidRegularExpression",
}

// asJava names an error as Java does. An error without an own name there is a KafkaException.
func asJava(err error) javaError {
	var own javaError
	if errors.As(err, &own) {
		return own
	}
	if kind, message := operations.BrokerError(err); kind != nil {
		return javaError{"org.apache.kafka.common.errors." + exceptionOf(kind), message}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return javaError{"org.apache.kafka.common.errors.TimeoutException", operations.Explain(err)}
	}
	return javaError{"org.apache.kafka.common.KafkaException", operations.Explain(err)}
}

func exceptionOf(kind *kerr.Error) string {
	if name, ok := exceptions[kind.Message]; ok {
		return name
	}
	name := ""
	for _, word := range strings.Split(strings.Replace(kind.Message, "AUTHORIZATION_FAILED", "AUTHORIZATION", 1), "_") {
		name += word[:1] + strings.ToLower(word[1:])
	}
	return name + "Exception"
}

// is reports whether an error has one of Kafka's codes.
func is(err error, kinds ...*kerr.Error) bool {
	for _, k := range kinds {
		if errors.Is(err, k) {
			return true
		}
	}
	return false
}
