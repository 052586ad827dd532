package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

// CheckAt reads about maxBytes of the log from an offset on, and verifies the batches. It
// records corruption as a hole, and returns it as a *CorruptionError. From then on reads fail there,
// and FirstHole returns the hole. Other errors are no evidence about the records: an I/O error becomes a hole only if
// it persists.
func (l *Log) CheckAt(from kafkaproto.Offset, maxBytes int) error {
	retries := 0
	for next := from; maxBytes > 0; {
		x, ok, err := findLogEntry(next, l)
		if err != nil || !ok {
			return err
		}
		checked := int(x.Length)
		if l.e.linked.has(x.File) {
			checked, err = l.e.checkLinkedAt(x.File, next, maxBytes)
		} else {
			err = x.check()
		}
		if errors.Is(err, diskio.ErrUnlinked) && retries < maxRetries {
			retries++
			continue
		} else if err != nil {
			return err
		}
		next, maxBytes = x.Last+1, maxBytes-checked
	}
	return nil
}

// logEntry is an entry of a log, or a chunk of a linked file. A truncation or a rewrite can make it stale at any time.
type logEntry struct {
	l *Log
	stored.Entry
}

// findLogEntry returns the entry that contains an offset, or else the next one above it.
func findLogEntry(o offset, l *Log) (logEntry, bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usable(); err != nil {
		return logEntry{}, false, err
	}
	e, ok, err := l.find(max(o, l.start))
	return logEntry{l, e}, ok, err
}

// parts returns the entry itself, or its chunks if it is a linked file.
func (x logEntry) parts() (parts []logEntry, err error) {
	if !x.l.e.linked.has(x.File) {
		return []logEntry{x}, nil
	}
	chunks, err := x.l.e.linked.chunks(x.File)
	for _, p := range overlapping(chunks, x.l.Ends().Local, x.Last) {
		if p.within(&x.Entry) {
			parts = append(parts, logEntry{x.l, p.Entry})
		}
	}
	return parts, err
}

// check verifies the entry, and adds a hole if it is corrupt.
func (x logEntry) check() error {
	lost, err := x.verify()
	if !diskio.IsDataLoss(err) {
		return err
	}
	if errors.Is(err, ErrCorrupt) {
		err = x.addHole(lost, err)
	}
	x.l.e.files.checker.watch(x, confirmDelay)
	return err
}

// verify verifies the entry's batches. With an error, it returns the part that is not proven. Unlike other reads, it does not report
// failures to the readChecker, which is one of its callers.
func (x logEntry) verify() (lost stored.Hole, err error) {
	lost = stored.Hole{First: x.Base, Last: x.Last, File: x.File, Pos: int64(x.Pos), Entry: x.Entry}
	epochs, err := x.l.verifierEpochs()
	if err != nil {
		return lost, kafkaproto.ErrKafkaStorageError.With("state of log %s: %s", x.l.id, err.Error()) // not wrapped: it says nothing about the records
	}
	f, err := x.l.e.files.acquireEntry(&x.Entry)
	if err != nil {
		return lost, asStorageError(err)
	}
	defer x.l.e.files.release(f)
	whole := x.l.e.rangeOf(f, &x.Entry, epochs)
	result := verifyStored(&whole)
	if result.cause == nil {
		return stored.Hole{}, nil
	}
	lost.Kind = f.kind
	lost.First = min(result.next, x.Last)
	lost.Pos = result.end
	return lost, entryError(f, &x.Entry, lost.Pos, result.cause)
}

// isOutdated reports whether the log is known to have no records in the entry any more.
func (x logEntry) isOutdated() bool {
	x.l.mu.Lock()
	defer x.l.mu.Unlock()
	live, err := x.isLive()
	return !live && err == nil
}

// isLive reports whether the log still has records in the entry. The lock is held.
func (x logEntry) isLive() (bool, error) {
	l := x.l
	if l.dead || x.Last < l.start {
		return false, nil
	}
	now, ok, err := l.find(max(x.Base, l.start))
	return ok && now.File == x.File && now.Pos <= x.Pos && now.Pos+now.Length >= x.Pos+x.Length, err
}

func (x logEntry) inHole() bool {
	x.l.mu.Lock()
	defer x.l.mu.Unlock()
	return slices.ContainsFunc(x.l.rare().holes, func(h stored.Hole) bool { return h.Entry == x.Entry || h.First <= x.Base && h.Last >= x.Last })
}

// addHole adds or replaces the entry's hole, and reports it if it is new. It returns the corruption, or nil if the entry is outdated.
func (x logEntry) addHole(lost stored.Hole, cause error) error {
	l := x.l
	corruption := &CorruptionError{
		File: l.e.filePath(lost.Kind, x.File), Position: lost.Pos, Known: true, Log: l.id, First: lost.First, Last: lost.Last, Detail: cause.Error(),
	}
	if c := (*CorruptionError)(nil); errors.As(cause, &c) {
		corruption.Detail = c.Detail
	}
	l.mu.Lock()
	live, err := x.isLive()
	known := live && x.dropHole()
	if live {
		l.addHole(lost)
	}
	l.mu.Unlock()
	if !live {
		return err
	}
	if report := l.e.opts.Events.Corruption; report != nil && !known {
		report(corruption)
	}
	return corruption
}

// removeHole makes the entry's records readable again.
func (x logEntry) removeHole() {
	x.l.mu.Lock()
	removed := x.dropHole()
	x.l.mu.Unlock()
	if removed {
		x.l.notify() // a follower may be waiting for its repair
	}
}

// dropHole removes the entry's hole, and reports whether there was one. It allocates a new list, because readers may
// still use the old one. The lock is held.
func (x logEntry) dropHole() bool {
	holes := x.l.rare().holes
	i := slices.IndexFunc(holes, func(h stored.Hole) bool { return h.Entry == x.Entry })
	if i >= 0 {
		x.l.mutableRare().holes = slices.Concat(holes[:i], holes[i+1:])
		x.l.e.files.checker.holesChanged()
	}
	return i >= 0
}
