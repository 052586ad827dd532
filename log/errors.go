package log

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// Sentinel errors, to be tested with errors.Is. One that can reach a client is wrapped together with a Kafka error,
// which kafkaproto.Code finds.
var (
	// ErrCorrupt means that the bytes on the disk are not the ones that were written.
	ErrCorrupt = format.ErrCorrupt
	// ErrFailed means that a write or a sync has failed. No reads or writes are possible until a restart.
	ErrFailed = errors.New("the data directory has failed")
	// ErrFull means that the free disk space is below the reserve. Appends fail until space is freed.
	ErrFull = errors.New("the disk is full")
	// ErrClosed means that the engine is closed, or that the log is closed or deleted.
	ErrClosed = errors.New("the log is closed")
	// ErrLocked means that another process is using the directory.
	ErrLocked = errors.New("the data directory is in use by another process")
	// These errors mean that this process must not use the directory. With ErrNoMeta, it has records but no file that
	// identifies their node and cluster.
	ErrNoMeta       = errors.New("the data directory has no " + metaFile)
	ErrOtherNode    = errors.New("the data directory belongs to another node")
	ErrOtherCluster = errors.New("the data directory belongs to another cluster")
	ErrNewerFormat  = format.ErrNewerFormat
	// ErrImportUnfinished means that an Import into the directory was interrupted.
	ErrImportUnfinished = errors.New("the import into the data directory was interrupted")
	// ErrOffsetOrder means that a follower's batch starts below its log end offset.
	ErrOffsetOrder = errors.New("offsets do not follow the end of the log")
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

	blank bool // the file's frames end at Position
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
func (e *CorruptionError) Is(target error) bool { return target == ErrCorrupt }

// Unwrap returns the Kafka error that a client gets.
func (e *CorruptionError) Unwrap() error { return kafkaproto.ErrKafkaStorageError }

// asStorageError wraps a cause together with KAFKA_STORAGE_ERROR.
func asStorageError(cause error) error {
	return &storageError{cause: cause}
}

type storageError struct{ cause error }

func (e *storageError) Error() string   { return e.cause.Error() }
func (e *storageError) Unwrap() []error { return []error{e.cause, kafkaproto.ErrKafkaStorageError} }
