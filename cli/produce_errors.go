package cli

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// retriedErrors remembers the last error that brokers returned for each topic. kgo retries such errors until the record times out, and
// reports them only in its debug log, so this is a kgo.Logger.
type retriedErrors struct {
	mu      sync.Mutex
	byTopic map[string]retriedError
}

type retriedError struct {
	name string
	at   time.Time
}

const maxRetriedTopics = 1000

// retriedBatch matches "orders[0{retrying@-1,3(NOT_ENOUGH_REPLICAS: ..." in kgo's summary of a produce response.
var retriedBatch = regexp.MustCompile(`([\w.-]+)\[[^\]]*retrying@[-\d,]+\(([A-Z_]+)`)

// Level implements kgo.Logger.
func (*retriedErrors) Level() kgo.LogLevel { return kgo.LogLevelDebug }

// Log implements kgo.Logger.
func (e *retriedErrors) Log(_ kgo.LogLevel, message string, fields ...any) {
	if message != "produced" || len(fields) == 0 {
		return
	}
	summary, _ := fields[len(fields)-1].(string)
	if !strings.Contains(summary, "retrying@") {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byTopic == nil || len(e.byTopic) > maxRetriedTopics {
		e.byTopic = map[string]retriedError{}
	}
	for _, match := range retriedBatch.FindAllStringSubmatch(summary, -1) {
		e.byTopic[match[1]] = retriedError{match[2], time.Now()}
	}
}

// last returns nil if the topic has had no error since the given time.
func (e *retriedErrors) last(topic string, since time.Time) *kerr.Error {
	if e == nil {
		return nil
	}
	e.mu.Lock()
	last := e.byTopic[topic]
	e.mu.Unlock()
	if last.at.Before(since) {
		return nil
	}
	for code := int16(1); kerr.TypedErrorForCode(code) != kerr.UnknownServerError; code++ {
		if err := kerr.TypedErrorForCode(code); err.Message == last.name {
			return err
		}
	}
	return nil
}

// timeoutError explains why a record was not acknowledged in time.
func (e *retriedErrors) timeoutError(topic string, timeout time.Duration) error {
	text := fmt.Sprintf("not acknowledged within %s", timeout)
	switch last := e.last(topic, time.Now().Add(-timeout-maxOverhead)); last { // kgo notices a timeout only at its next retry
	case nil:
		return &brokerError{kerr.RequestTimedOut, text + "; see `streambus cluster health`"}
	case kerr.KafkaStorageError:
		return &brokerError{last, text + ": the leader's disk is full or has failed; see `streambus cluster health`"}
	default:
		return &brokerError{last, text + "; last broker error: " + last.Description}
	}
}
