package disk

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// kafkaLog is one partition of Kafka. load finds out what Kafka would serve of it after a start, and writes nothing.
//
// A segment that Kafka has closed and flushed is described by its indexes, and not read. A segment is read if an index is missing or
// impossible, or if Kafka was killed and the segment reaches behind the recovery point. In the second case the log ends at the first broken
// batch. The producers at an offset are those of the last intact snapshot below it, and of the batches in between.
type kafkaLog struct {
	fs   env.FS
	dir  *kafkaDir
	name kafkaimport.LogName
	id   kafkaproto.TopicID
	logFiles

	facts       []segmentFacts // of each segment
	end         kafkaproto.Offset
	epochs      kafkaimport.Epochs
	producers   *kafkaimport.Producers
	producersAt kafkaproto.Offset
	notes       []string
}

type segmentFacts struct {
	bytes     int64
	newest    kafkaproto.Timestamp
	aborted   []kafkaimport.Aborted
	indexed   bool // the indexes have told all this
	old       bool // it has messages of magic 0 or 1
	unflushed bool
}

func (l *kafkaLog) path() string { return filepath.Join(l.dir.path, l.name.String()) }

func (l *kafkaLog) isEmpty() bool {
	return !slices.ContainsFunc(l.segments, func(s *segment) bool {
		size, err := l.fs.Size(s.log)
		return err != nil || size > 0
	})
}

func (l *kafkaLog) note(format string, args ...any) {
	l.notes = append(l.notes, fmt.Sprintf(format, args...))
}

// load calls done for each segment.
func (l *kafkaLog) load(done func()) (err error) {
	if l.epochs, err = readOptional(l.fs, filepath.Join(l.path(), epochsFile), kafkaimport.ReadEpochs); err != nil {
		return err
	}
	l.producers, l.facts = kafkaimport.NewProducers(), make([]segmentFacts, len(l.segments))
	if len(l.segments) == 0 {
		return nil
	}
	if l.dir.clean {
		if err := l.findCleanEnd(); err != nil {
			return err
		}
	} else {
		for i := l.floor(l.dir.recoveryPoints[l.name]); i < len(l.facts); i++ {
			l.facts[i].unflushed = true
		}
	}
	if err := inParallel(len(l.segments), l.readIndexes); err != nil {
		return err
	}
	if err := l.findOldFormats(); err != nil {
		return err
	}
	for i := 0; i < len(l.segments); i++ {
		if !l.facts[i].indexed {
			if err := l.readSegment(i); err != nil {
				return err
			}
		}
		done()
	}
	if l.dir.clean && len(l.snapshots) == 0 && l.producersAt == 0 {
		return nil // Kafka writes a snapshot when it stops, so there are no producers
	}
	return l.advanceProducers(l.end)
}

// survey is load for a log that Kafka is writing. It finds the same objections, but reads only the segments that may need a conversion,
// so that it does not displace Kafka's page cache.
func (l *kafkaLog) survey(done func()) (err error) {
	l.epochs, err = readOptional(l.fs, filepath.Join(l.path(), epochsFile), kafkaimport.ReadEpochs)
	if err != nil {
		return err
	}
	l.facts = make([]segmentFacts, len(l.segments))
	for i, s := range l.segments {
		l.facts[i].indexed = true
		l.facts[i].bytes, err = l.fs.Size(s.log)
		if err != nil {
			return err
		}
	}
	err = l.findOldFormats()
	if err != nil {
		return err
	}
	for i, s := range l.segments {
		done()
		if l.facts[i].indexed {
			continue
		}
		found, err := s.scan(l.fs, 0, nil)
		if err != nil {
			return err
		}
		l.facts[i].old = found.old
		if found.old && found.broken() && i < len(l.segments)-1 { // the active segment may end in a partial write
			return unconvertible(s, found)
		}
	}
	return nil
}

func unconvertible(s *segment, found scanned) error {
	return fmt.Errorf("%s is %w at byte %d, and has a format that must be converted: replace it with a replica's copy", s.log, kafkaimport.ErrDamaged, found.intact)
}

// findCleanEnd finds the end of a log that Kafka has closed. A broken batch below the recovery point is damage, which the engine's first check
// names; its offsets must not be given out again.
func (l *kafkaLog) findCleanEnd() error {
	last := len(l.segments) - 1
	found, err := l.segments[last].scanTail(l.fs)
	l.end = found.next
	l.facts[last].old = found.old
	if flushed := l.dir.recoveryPoints[l.name]; found.broken() {
		l.end, l.facts[last].unflushed = max(l.end, flushed), flushed <= l.end
	}
	return err
}

func (l *kafkaLog) readIndexes(i int) (err error) {
	s, facts, end := l.segments[i], &l.facts[i], l.end
	if i+1 < len(l.segments) {
		end = l.segments[i+1].base
	}
	if facts.bytes, err = l.fs.Size(s.log); err != nil || facts.unflushed {
		return err
	}
	facts.newest, facts.indexed = newestTimestamp(l.fs, s.timeIndex, end-s.base)
	facts.indexed = facts.indexed && s.index != "" || facts.bytes == 0
	if s.txnIndex != "" {
		data, err := l.fs.ReadFile(s.txnIndex)
		if err != nil {
			return err
		}
		facts.aborted, err = kafkaimport.ReadAborted(data, s.base, end)
		facts.indexed = facts.indexed && err == nil
	}
	return nil
}

// newestTimestamp returns false if the .timeindex does not tell it, for whatever reason.
func newestTimestamp(f env.FS, path string, offsets kafkaproto.Offset) (kafkaproto.Timestamp, bool) {
	file, err := f.Open(path)
	if err != nil {
		return kafkaproto.NoTimestamp, false
	}
	defer file.Close()
	var entry [kafkaimport.TimeIndexEntryLen]byte
	if size, err := file.Size(); err == nil && size > 0 && size%kafkaimport.TimeIndexEntryLen == 0 {
		_, _ = file.ReadAt(entry[:], size-kafkaimport.TimeIndexEntryLen) // zeros are no entry
	}
	if newest, ok := kafkaimport.NewestTimestamp(entry, offsets); ok {
		return newest, true
	}
	return kafkaproto.NoTimestamp, false
}

// findOldFormats has the segments read that may have messages in a format from before Kafka 0.11.
//
// Those can be anywhere, because message.format.version could be lowered, but reading every log would take hours. Kafka clears a log's
// leader epochs whenever it appends such a message, so they all precede the first epoch. Early releases did not do that, and a recovery
// may rebuild the epochs, so a segment is also read if it, or the next one, begins with such a message.
func (l *kafkaLog) findOldFormats() error {
	firstEpoch := kafkaproto.Offset(math.MaxInt64)
	if len(l.epochs) > 0 {
		firstEpoch = l.epochs[0].Start
	}
	heads := make([]segmentHead, len(l.segments)+1)
	err := inParallel(len(l.segments), func(i int) (err error) {
		heads[i], err = l.segments[i].readHead(l.fs)
		return err
	})
	for i := range l.segments {
		beforeEpochs := max(heads[i].offset, l.dir.starts[l.name]) < firstEpoch
		if l.facts[i].bytes > 0 && (beforeEpochs || l.facts[i].old || heads[i].old || heads[i+1].old) {
			l.facts[i].indexed = false
		}
	}
	return err
}

// readSegment learns from the batches what the indexes would have told. It may cut the log.
func (l *kafkaLog) readSegment(i int) error {
	s, facts := l.segments[i], &l.facts[i]
	if err := l.advanceProducers(s.base); err != nil {
		return err
	}
	var aborted []kafkaimport.Aborted
	found, err := s.scan(l.fs, 0, func(b kafkaproto.Batch) error {
		l.epochs = l.epochs.With(b.PartitionLeaderEpoch(), b.BaseOffset())
		if txn, ok := l.producers.Apply(b); ok {
			aborted = append(aborted, txn)
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.producersAt, facts.old = found.next, found.old
	if found.broken() && !facts.unflushed {
		if found.old {
			return unconvertible(s, found)
		}
		l.note("%s is corrupt at byte %d: those records are fetched from a replica, if there is one", s.log, found.intact)
		facts.aborted = append(aborted, slices.DeleteFunc(facts.aborted, func(a kafkaimport.Aborted) bool { return a.Last < found.next })...)
		return nil
	}
	facts.bytes, facts.newest, facts.aborted = found.intact, found.newest, aborted
	if facts.unflushed {
		l.end = found.next
	}
	if found.broken() {
		l.note("%s ends at offset %d, where Kafka would truncate it: no valid batch at byte %d of %s", l.name, l.end, found.intact, filepath.Base(s.log))
		l.segments, l.facts = l.segments[:i+1], l.facts[:i+1]
	}
	return nil
}

// advanceProducers brings the producers up to the beginning of a segment, or to the end of the log.
func (l *kafkaLog) advanceProducers(to kafkaproto.Offset) error {
	if err := l.loadSnapshot(to); err != nil {
		return err
	}
	for _, s := range l.segments[l.floor(l.producersAt):] {
		if max(s.base, l.producersAt) >= to {
			break
		}
		_, err := s.scan(l.fs, 0, func(b kafkaproto.Batch) error {
			if b.BaseOffset() >= l.producersAt {
				l.producers.Apply(b)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	l.producersAt = to
	return nil
}

// loadSnapshot takes the last intact snapshot up to an offset, if that saves reading. One below the first segment lacks what was deleted since.
func (l *kafkaLog) loadSnapshot(upTo kafkaproto.Offset) error {
	for _, at := range slices.Backward(l.snapshots) {
		if at > upTo || at <= l.producersAt || at < l.segments[0].base {
			continue
		}
		path := filepath.Join(l.path(), kafkaimport.FileName(at, snapshotSuffix))
		data, err := l.fs.ReadFile(path)
		if err != nil {
			return err
		}
		producers, err := kafkaimport.ReadProducers(data)
		if err == nil {
			l.producers, l.producersAt = producers, at
			break
		}
		l.note("%s is %v; the batches were read instead", path, err)
	}
	return nil
}

// forEngine returns the log as the engine takes it. It flushes what Kafka has not, and writes segments of old formats anew, into tmp.
func (l *kafkaLog) forEngine(tmp string) (log.ImportedLog, error) {
	out := log.ImportedLog{
		ID:    kafkaproto.TopicPartition{Topic: l.id, Partition: kafkaproto.PartitionID(l.name.Partition)},
		Start: l.dir.starts[l.name], End: l.end, HighWatermark: l.dir.highWatermarks[l.name], Cleaned: l.dir.cleaned[l.name],
	}
	if out.End < out.Start || len(l.segments) == 0 {
		out.End, out.Cleaned = out.Start, 0
		return out, nil
	}
	if out.Start = max(out.Start, l.segments[0].base); out.Cleaned > out.End {
		out.Cleaned = 0
	}
	for i, s := range l.segments {
		facts := &l.facts[i]
		taken := log.ImportedSegment{Path: s.log, Index: s.index, Base: s.base, Bytes: facts.bytes, MaxTimestamp: facts.newest}
		var err error
		if facts.old {
			taken.Path, taken.Index = filepath.Join(tmp, fmt.Sprintf("%s-%d-%d", l.id, l.name.Partition, s.base)), ""
			taken.Bytes, err = convert(l.fs, s, taken.Path)
		} else if facts.unflushed && facts.bytes > 0 {
			err = flush(l.fs, s.log)
		}
		if err != nil {
			return out, err
		}
		out.Segments = append(out.Segments, taken)
		for _, a := range facts.aborted {
			out.Aborted = append(out.Aborted, log.AbortedTxn(a))
		}
	}
	for _, e := range l.epochs.Below(l.end) {
		out.Epochs = append(out.Epochs, log.EpochStart(e))
	}
	for _, p := range l.producers.All() {
		out.Producers = append(out.Producers, log.ProducerState(p))
	}
	return out, nil
}

func convert(f env.FS, s *segment, to string) (int64, error) {
	return writeSegment(f, to, func(w *segmentWriter) error {
		_, err := s.scan(f, 0, w.add)
		if err == nil && w.size > math.MaxUint32 {
			err = fmt.Errorf("%s has a format from before Kafka 0.11, and would exceed 4 GiB after conversion: copy that topic with a client", s.log)
		}
		return err
	})
}

func flush(f env.FS, path string) error {
	file, err := f.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return file.SyncData()
}
