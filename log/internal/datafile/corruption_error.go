package datafile

import (
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// CorruptionError locates corruption on the disk. It matches ErrCorrupt in errors.Is.
type CorruptionError struct {
	File     string
	Position int64
	// Log, First and Last are the log and the offsets of the corrupt frame. They are valid if Known is set.
	Known       bool
	Log         kafkaproto.TopicPartition
	First, Last kafkaproto.Offset
	Detail      string
	// Topic is the name of the log's topic, if a caller has set it. The engine knows only topic IDs.
	Topic string
}

func (e *CorruptionError) Error() string {
	subject := "log and offsets unknown"
	if e.Known {
		subject = fmt.Sprintf("log %s offsets %d-%d", e.Log, e.First, e.Last)
	}
	if e.Topic != "" {
		subject = "topic " + e.Topic + ", " + subject
	}
	return fmt.Sprintf("corrupt: %s at %d (%s): %s", e.File, e.Position, subject, e.Detail)
}

// Is makes errors.Is(err, ErrCorrupt) true.
func (e *CorruptionError) Is(target error) bool { return target == format.ErrCorrupt }

// Unwrap returns the Kafka error that a client gets.
func (e *CorruptionError) Unwrap() error { return kafkaproto.ErrKafkaStorageError }
