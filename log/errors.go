package log

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// Sentinels, tested with errors.Is. Where a client can see one, it is wrapped together with a Kafka error, which kafkaproto.Code finds.
var (
	// ErrCorrupt: the bytes on the disk are not the ones that were written.
	ErrCorrupt = errors.New("corrupt")
	// ErrFailed: a write or a sync of the directory has failed; no reads or writes are possible until a restart.
	ErrFailed = errors.New("the data directory has failed")
	// ErrFull: the disk's free room is below the reserve. Appends fail until there is more.
	ErrFull = errors.New("the disk is full")
	// ErrClosed: the engine or the log is closed or deleted.
	ErrClosed = errors.New("the log is closed")
	// ErrLocked: another process uses the directory.
	ErrLocked = errors.New("the data directory is in use by another process")
	// The directory is not for this process. ErrNoMeta: it has records, but no file that says to which node and cluster they belong.
	ErrNoMeta       = errors.New("the data directory has no " + metaFile)
	ErrOtherNode    = errors.New("the data directory belongs to another node")
	ErrOtherCluster = errors.New("the data directory belongs to another cluster")
	ErrNewerFormat  = errors.New("the data directory has a newer format")
	// ErrImportUnfinished: Import has begun to fill the directory, and was stopped.
	ErrImportUnfinished = errors.New("the import into the data directory was interrupted")
	// ErrOffsetOrder: a follower's batch begins below the end of its log.
	ErrOffsetOrder = errors.New("offsets do not follow the end of the log")
)

// CorruptionError says where the disk has other bytes than were written. errors.Is(err, ErrCorrupt) is true.
type CorruptionError struct {
	File     string
	Position int64
	// Log, First and Last are the log and the offsets of the damaged frame. They are set if Known.
	Known       bool
	Log         kafkaproto.TopicPartition
	First, Last kafkaproto.Offset
	Detail      string
	// Topic is the name of the log's topic, if somebody has added it. The engine knows only ids.
	Topic string

	blank bool // the file's frames end at Position
}

func (e *CorruptionError) Error() string {
	what := "log and offsets unknown"
	if e.Known {
		what = fmt.Sprintf("log %s offsets %d-%d", e.Log, e.First, e.Last)
	}
	if e.Topic != "" {
		what = "topic " + e.Topic + ", " + what
	}
	return fmt.Sprintf("corrupt: %s at %d (%s): %s", e.File, e.Position, what, e.Detail)
}

// Is makes errors.Is(err, ErrCorrupt) true.
func (e *CorruptionError) Is(target error) bool { return target == ErrCorrupt }

// Unwrap returns the Kafka error that a client gets.
func (e *CorruptionError) Unwrap() error { return kafkaproto.ErrKafkaStorageError }

// storage wraps a cause together with KAFKA_STORAGE_ERROR.
func storage(cause error) error {
	return &storageError{cause: cause}
}

type storageError struct{ cause error }

func (e *storageError) Error() string   { return e.cause.Error() }
func (e *storageError) Unwrap() []error { return []error{e.cause, kafkaproto.ErrKafkaStorageError} }
