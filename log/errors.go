package log

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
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
	// ErrThrottled means that a nearly full disk has no capacity for a Postponable append yet. Appended.Delay says when to retry.
	ErrThrottled = errors.New("the disk is nearly full")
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

// CorruptionError locates corruption on the disk: by file and position and, if known, by log and offsets. It matches ErrCorrupt in
// errors.Is.
type CorruptionError = datafile.CorruptionError

// asStorageError wraps a cause together with KAFKA_STORAGE_ERROR.
func asStorageError(cause error) error {
	return &storageError{cause: cause}
}

type storageError struct{ cause error }

func (e *storageError) Error() string   { return e.cause.Error() }
func (e *storageError) Unwrap() []error { return []error{e.cause, kafkaproto.ErrKafkaStorageError} }
