package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/stored"
)

// holeError returns the error of a read at a hole.
func holeError(id tp, h *stored.Hole) error {
	return &CorruptionError{
		File: h.Kind.Name(h.File), Position: h.Pos, Known: true, Log: id, First: h.First, Last: h.Last,
		Detail: "these offsets were lost to corruption",
	}
}

// FirstHole returns the offset from which the log must be replaced because of corruption, and false if there is none. That is the start of
// the corrupt frame: a truncation inside the frame would have to read it, and a rewrite could not verify the remainder.
func (l *Log) FirstHole() (kafkaproto.Offset, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, found := offset(0), false
	for _, h := range l.rare().holes {
		if h.Entry.Length > 0 {
			h.First = h.Entry.Base
		}
		if h.Last >= l.start && (!found || h.First < first) {
			first, found = h.First, true
		}
	}
	return max(first, l.start), found
}

// truncateHoles removes the holes at or above a truncation offset, because new records will use these offsets. It
// allocates a new list, because readers may still use the old one. The lock is held.
func (l *Log) truncateHoles(to offset) {
	var kept []stored.Hole
	for _, h := range l.rare().holes {
		if h.First >= to {
			continue
		}
		h.Last = min(h.Last, to-1)
		kept = append(kept, h)
	}
	if len(l.rare().holes) > 0 {
		l.mutableRare().holes = kept
		l.e.files.checker.holesChanged()
	}
}

// addHole adds a hole. It allocates a new list, because readers may still use the old one. The lock is held.
func (l *Log) addHole(h stored.Hole) {
	r := l.mutableRare()
	r.holes = append(slices.Clone(r.holes), h)
	l.e.files.checker.holesChanged()
}

// CorruptLogs returns the logs that an error of Open reports as corrupt (ErrCorrupt). all is set if the error does not
// identify the logs, in which case any log of the directory may have lost records. Open does not find all corruption
// before it fails, so a caller that then accepts it must set Options.OnlyReplicas.
func CorruptLogs(err error) (logs []kafkaproto.TopicPartition, all bool) {
	places := 0
	var walk func(error)
	walk = func(err error) {
		switch e := err.(type) { //nolint:errorlint // the tree itself is walked
		case *CorruptionError:
			places++
			if !e.Known {
				all = true
			} else if !slices.Contains(logs, e.Log) {
				logs = append(logs, e.Log)
			}
		case interface{ Unwrap() []error }:
			for _, inner := range e.Unwrap() {
				walk(inner)
			}
		default:
			if inner := errors.Unwrap(err); inner != nil {
				walk(inner)
			}
		}
	}
	walk(err)
	return logs, all || places == 0 || places >= maxReportedCorruptions
}
