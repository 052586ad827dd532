package log

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// ImportedLog describes a partition in an Apache Kafka log directory.
type ImportedLog struct {
	ID            kafkaproto.TopicPartition
	Start, End    kafkaproto.Offset // log start offset and log end offset
	HighWatermark kafkaproto.Offset
	Cleaned       kafkaproto.Offset // below it the log is compacted by key
	Segments      []ImportedSegment // in ascending order
	Epochs        []EpochStart
	// Producers is the producer state at End. A producer may be listed once for each retained batch, oldest first.
	Producers []ProducerState
	Aborted   []AbortedTxn
}

// ImportedSegment is a file of whole v2 record batches. Its offsets extend to the next segment, or to the log end
// offset.
type ImportedSegment struct {
	Path string
	// Index is the absolute path of the segment's .index file, next to which its .timeindex is expected. Both only
	// speed up the first reads, and may be missing.
	Index        string
	Base         kafkaproto.Offset
	Bytes        int64                // any further bytes are ignored
	MaxTimestamp kafkaproto.Timestamp // -1: no record has one
}

// ImportOptions are the options of Import.
type ImportOptions struct {
	Copy     bool                            // copy the segments instead of linking them
	Progress func(segments int, bytes int64) // called with the totals after each segment; may be nil
}

// Import fills a directory, on which no engine was ever opened, with logs whose records stay in their segment files
// (see linked.go). It reads no batch and modifies no segment. When it returns nil, the logs are as durable as the
// segments.
//
// After an error or a crash the directory has all logs or none. Remove it and import again, because Open may fail with
// ErrImportUnfinished.
func Import(d *Directory, logs []ImportedLog, o ImportOptions) error {
	f, dir := d.env.FS, filepath.Join(d.path, linkedDir)
	if d.Imported() || d.mustBeNew() != nil {
		return fmt.Errorf("import into %s, which was used before: %w", d.path, fs.ErrExist)
	}
	table, sources, err := planImport(f, logs)
	if err != nil {
		return err
	}
	if err := d.markImported(); err != nil {
		return err
	}
	if err := makeDir(f, dir); err != nil {
		return err
	}
	if err := linkSegments(f, dir, table.files, sources, o); err != nil {
		return err
	}
	// Each of these syncs the directory, so the links are durable before the table is.
	encoded := table.encode(d.ID())
	for _, file := range []struct {
		name string
		data []byte
	}{{sharedMarker, nil}, {checksFile, make([]byte, len(table.files))}, {tableCopy, encoded}, {tableFile, encoded}} {
		if err := f.WriteFileAtomic(filepath.Join(dir, file.name), file.data); err != nil {
			return err
		}
	}
	e, err := Open(Options{Directory: d, Env: d.env, ReserveBytes: -1}) // builds the index
	if err != nil {
		return err
	}
	return e.Close()
}

// planImport returns the table of an import, and the path of the segment for each of its files.
func planImport(f env.FS, logs []ImportedLog) (t *linkTable, sources []string, err error) {
	t = &linkTable{}
	logs = slices.SortedFunc(slices.Values(logs), func(a, b ImportedLog) int { return a.ID.Compare(b.ID) })
	for i := range logs {
		l := &logs[i]
		if i > 0 && l.ID == logs[i-1].ID {
			return nil, nil, fmt.Errorf("import log %s: duplicate partition", l.ID)
		}
		if l.Start < 0 || l.Start > l.End {
			return nil, nil, fmt.Errorf("import log %s: invalid offset range %d to %d", l.ID, l.Start, l.End)
		}
		before := len(t.files)
		for k, s := range l.Segments {
			next := l.End
			if k+1 < len(l.Segments) {
				next = l.Segments[k+1].Base
			}
			if s.Bytes == 0 || next <= l.Start && s.Base < next {
				continue
			}
			if s.Base < 0 || s.Base >= next || next > l.End || s.Bytes < kafkaproto.BatchHeaderLen || s.Bytes > math.MaxInt32 {
				return nil, nil, fmt.Errorf("import %s: invalid segment of %d bytes with offsets %d to %d in a log that ends at %d",
					s.Path, s.Bytes, s.Base, next, l.End)
			}
			whole := stored.Entry{Base: s.Base, Last: next - 1, File: uint32(len(t.files) + 1), Length: uint32(s.Bytes), Epoch: -1}
			if whole.MaxTime, err = s.maxTime(f); err != nil {
				return nil, nil, err
			}
			t.files = append(t.files, linkedFile{Entry: whole, log: l.ID, cleaned: next <= l.Cleaned, index: s.Index})
			sources = append(sources, s.Path)
		}
		t.logs = append(t.logs, tableLog{id: l.ID, checkpoint: l.checkpoint(), files: len(t.files) - before})
	}
	return t, sources, nil
}

func (s *ImportedSegment) maxTime(f env.FS) (int64, error) {
	if s.MaxTimestamp >= 0 {
		return int64(s.MaxTimestamp), nil
	}
	info, err := f.VFS().Stat(s.Path)
	if err != nil {
		return 0, err
	}
	return stored.WrittenAt(info.ModTime().UnixMilli()), nil
}

// checkpoint returns the initial state of the imported log.
func (l *ImportedLog) checkpoint() checkpoint {
	var s stored.LogState
	for _, e := range l.Epochs {
		if e.Epoch >= 0 && e.Start <= l.End {
			s.Epochs = s.Epochs.Assign(e.Epoch, e.Start)
		}
	}
	s.Epochs = s.Epochs.Advance(l.Start)
	for i := range l.Producers {
		s.MutableProducers().Extend(&l.Producers[i])
	}
	aborted := slices.DeleteFunc(slices.Clone(l.Aborted), func(a AbortedTxn) bool { return a.Last < l.Start || a.Last >= l.End })
	slices.SortFunc(aborted, func(a, b AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	m := stored.Meta{Incarnation: importedIncarnation, Start: l.Start, Next: l.End, High: min(max(l.HighWatermark, l.Start), l.End)}
	return checkpoint{meta: m, state: s.Encode(), aborted: aborted}
}

func linkSegments(f env.FS, dir string, files []linkedFile, sources []string, o ImportOptions) (err error) {
	bytes := int64(0)
	for i, from := range sources {
		to, length := filepath.Join(dir, format.FileLinked.Name(files[i].File)), int64(files[i].Length)
		if o.Copy {
			err = copySegment(f, from, to, length)
		} else {
			err = f.Link(from, to)
		}
		if err != nil {
			return err
		}
		if bytes += length; o.Progress != nil {
			o.Progress(i+1, bytes)
		}
	}
	return nil
}

// copySegment copies the first bytes of a file, and syncs the copy.
func copySegment(f env.FS, from, to string, length int64) (err error) {
	in, err := f.Open(from)
	if err != nil {
		return err
	}
	defer closeInto(in, &err)
	out, err := f.Create(to)
	if err != nil {
		return err
	}
	defer closeInto(out, &err)
	const pieceBytes = 1 << 20
	buf := make([]byte, min(length, pieceBytes))
	for pos := int64(0); pos < length; pos += int64(len(buf)) {
		buf = buf[:min(length-pos, pieceBytes)]
		if err := diskio.ReadFull(in, buf, pos); err != nil {
			return fmt.Errorf("read %s at %d: %w", from, pos, err)
		}
		if _, err := out.WriteVAt([][]byte{buf}, pos); err != nil {
			return err
		}
	}
	return out.SyncData()
}

// closeInto closes a file, and stores any error in *err unless that is already set.
func closeInto(c io.Closer, err *error) { *err = cmp.Or(*err, c.Close()) }

// ImportedEnd returns the offset up to which the log's records are those of the imported segments. That is the log end
// offset at the time of the import, or less if a truncation has removed or replaced records since. Leader epochs reveal
// this, as they do between replicas. It returns false if the log was not imported into this directory.
func (l *Log) ImportedEnd() (kafkaproto.Offset, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o, ok := l.e.linked.origins[l.id]
	if !ok || l.incarnation != importedIncarnation || l.load() != nil {
		return 0, false
	}
	end, now := min(o.end, l.written), l.epochs()
	for _, e := range slices.Concat(o.epochs, now) {
		if from := max(e.Start, l.rare().logStart(l.start)); o.epochs.At(from) != now.At(from) {
			end = min(end, from)
		}
	}
	return end, true
}

// FinishImport records that Kafka's own links to the segments have been removed. The directory may be in use, and its
// disk may be full.
func FinishImport(f env.FS, dir string) error {
	if err := f.Remove(filepath.Join(dir, linkedDir, sharedMarker)); err != nil {
		return diskio.IgnoreMissing(err)
	}
	return f.SyncDir(filepath.Join(dir, linkedDir))
}

// KafkaHoldsRoom reports whether the directory was imported and FinishImport has not been called yet. Until then,
// deleting imported records frees no disk space, because Kafka's hard links still refer to them.
func (d *Directory) KafkaHoldsRoom() bool {
	_, err := d.env.FS.Size(filepath.Join(d.path, linkedDir, sharedMarker))
	return err == nil
}

// Unchecked returns the number and size of the linked files that have not passed their first check: those that are not
// checked yet, and those with corrupt records that are still part of a log. The directory may be in use.
func Unchecked(f env.FS, dir string) (files int, bytes int64, err error) {
	data, err := f.ReadFile(filepath.Join(dir, metaFile))
	var m metaProperties
	if err == nil {
		err = m.decode(string(data))
	}
	if err != nil || !m.imported {
		return 0, 0, err
	}
	var k linkedFiles
	if _, err := k.load(f, dir, m.directory); err != nil {
		return 0, 0, err
	}
	s := k.stats()
	return s.UncheckedFiles, s.UncheckedBytes, nil
}

// CheckLinked performs the first check of all linked files that have not passed it, without a rate limit. progress,
// unless nil, is called with the bytes read so far. The error has a *CorruptionError for each corrupt range.
func (e *Engine) CheckLinked(progress func(bytes int64)) error {
	read := int64(0)
	pace := func(n int64) error {
		if read += n; progress != nil {
			progress(read)
		}
		return e.usable()
	}
	var found []error
	for _, id := range e.linked.inState(linkCorrupt, linkUnchecked) {
		corrupt, err := linkCheck{e, readPace{after: pace}}.firstCheck(id)
		if err != nil {
			return err
		}
		for _, c := range corrupt[:min(len(corrupt), maxReportedCorruptions-len(found))] {
			found = append(found, c)
		}
	}
	return errors.Join(append(found, e.linked.syncChecks())...)
}
