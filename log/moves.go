package log

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// Move is the state of a log that is being moved into a directory from another one of the same node. It is stored as an
// empty file in DIR/moves (docs/format/meta.md), so that a startup can determine which of the two logs is valid.
type Move int8

const (
	// MoveNone means that the log is not being moved.
	MoveNone Move = iota
	// MoveFuture means that the log in this directory is an incomplete copy, like Kafka's future replica. The other one
	// is valid.
	MoveFuture
	// MoveTaken means that the log in this directory has taken over. The other one is obsolete and will be deleted.
	MoveTaken
)

const movesDir = "moves"

var moveSuffix = map[Move]string{MoveFuture: ".future", MoveTaken: ".taken"}

func (d *Directory) movePath(id tp, m Move) string {
	return filepath.Join(d.path, movesDir, id.String()+moveSuffix[m])
}

// Moves returns the logs that are being moved into the directory. It ignores files with other names.
func (d *Directory) Moves() (map[kafkaproto.TopicPartition]Move, error) {
	names, err := d.env.FS.List(filepath.Join(d.path, movesDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the moves into %s: %w", d.path, err)
	}
	states := map[tp]Move{}
	for _, name := range names {
		for m, suffix := range moveSuffix {
			if text, ok := strings.CutSuffix(name, suffix); ok {
				if id, ok := parseLogID(text); ok {
					states[id] = max(states[id], m)
				}
			}
		}
	}
	return states, nil
}

// parseLogID parses the result of kafkaproto.TopicPartition.String.
func parseLogID(text string) (id tp, ok bool) {
	at := strings.LastIndexByte(text, '-')
	if at < 0 {
		return id, false
	}
	topic, err := kafkaproto.ParseTopicID(text[:at])
	n, parseErr := strconv.ParseInt(text[at+1:], 10, 32)
	return tp{Topic: topic, Partition: kafkaproto.PartitionID(n)}, err == nil && parseErr == nil && n >= 0
}

// BeginMove durably records that the log that will be created in this directory is an incomplete copy (MoveFuture).
func (d *Directory) BeginMove(id kafkaproto.TopicPartition) error {
	dir := filepath.Join(d.path, movesDir)
	if err := d.env.FS.MkdirAll(dir); err != nil {
		return fmt.Errorf("cannot persist a replica move: %w", err)
	}
	f, err := d.env.FS.Create(d.movePath(id, MoveFuture))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot persist a replica move: %w", err)
	}
	if err == nil {
		if err := f.Close(); err != nil {
			return fmt.Errorf("cannot persist a replica move: %w", err)
		}
	}
	return errors.Join(d.env.FS.SyncDir(dir), d.env.FS.SyncDir(d.path))
}

// TakeOver durably makes the log in this directory the valid one, in place of the one that it was copied from. If the
// error wraps ErrFailed, the next startup may find either of them valid, so nothing may be appended to either until
// then.
func (d *Directory) TakeOver(id kafkaproto.TopicPartition) error {
	if err := d.env.FS.Rename(d.movePath(id, MoveFuture), d.movePath(id, MoveTaken)); err != nil {
		return fmt.Errorf("cannot persist the completed replica move: %w", err)
	}
	if err := d.env.FS.SyncDir(filepath.Join(d.path, movesDir)); err != nil {
		return fmt.Errorf("%w: cannot persist the completed replica move: %w", ErrFailed, err)
	}
	return nil
}

// EndMove removes the file that records a move, if there is one. One of the two logs must have been deleted first.
func (d *Directory) EndMove(id kafkaproto.TopicPartition) error {
	noted := false
	for _, m := range []Move{MoveFuture, MoveTaken} {
		err := d.env.FS.Remove(d.movePath(id, m))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		noted = noted || err == nil
	}
	if !noted {
		return nil
	}
	return d.env.FS.SyncDir(filepath.Join(d.path, movesDir))
}

// Flush waits until everything that the engine has written so far is durable, whatever the flush policy.
func (e *Engine) Flush() error {
	// A log's positions advance just before publishedEnd does.
	return e.sync.wait(position(max(e.sync.writtenEnd.Load(), e.write.publishedEnd.Load())))
}

// Fail fails the engine, as a failed write would.
func (e *Engine) Fail(cause error) { e.fail(cause) }

// Holds reports whether the engine has this log, even if it is quarantined.
func (e *Engine) Holds(id kafkaproto.TopicPartition) bool { return e.lookup(id) != nil }

// Count returns the number of logs, including quarantined ones.
func (e *Engine) Count() int {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return len(e.logs)
}
