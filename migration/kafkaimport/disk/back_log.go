package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// backSegmentBytes is the size at which the next segment for Kafka begins.
const backSegmentBytes = 256 << 20

// backLog is the rollback of one partition.
//
// Up to the offset common both logs have the same history. Kafka's segments from there on are removed, and new ones take their place. They
// have no indexes, so Kafka reads them when it starts, and learns their producers, transactions and epochs by itself. Of the segments below
// common, these are written anew from the log of StreamBus:
//   - The last one, if it reaches beyond common or has a broken end. Kafka would cut off everything behind a broken batch.
//   - All, if compaction has removed records behind common. Those may have been tombstones or markers for records that Kafka still has.
type backLog struct {
	fs     env.FS
	name   kafkaimport.LogName
	log    *log.Log
	epoch  kafkaproto.LeaderEpoch // Kafka's last one
	dir    string                 // the one of log.dirs that has the partition
	ends   log.Ends
	common kafkaproto.Offset
	hasID  bool // Kafka has a partition.metadata

	staging   string // the beginning of the staged files' paths
	written   func(bytes int64)
	records   int64             // that were staged
	rewritten kafkaproto.Offset // Kafka's segments from here up to common are replaced
	moves     []move
}

func (l *backLog) path(name string) string { return filepath.Join(l.dir, l.name.String(), name) }

func (l *backLog) plan(dirs []string) error {
	has := func(dir string) bool { return isDir(l.fs, filepath.Join(dir, l.name.String())) }
	l.dir, l.ends = dirs[max(0, slices.IndexFunc(dirs, has))], l.log.Ends()
	if end, imported := l.log.ImportedEnd(); imported && has(l.dir) && end >= l.ends.Start {
		l.common = end
	}
	if l.ends.Local > l.ends.Start {
		return fmt.Errorf("%s: %w", l.name, onlyTiered(l.ends))
	}
	data, _ := l.fs.ReadFile(l.path(topicIDFile)) // else it is written anew
	id, err := kafkaimport.ReadTopicID(data)
	if l.hasID = err == nil; l.hasID && id != l.log.ID().Topic {
		return fmt.Errorf("%s belongs to an earlier topic with that name: move it out of log.dirs; deleting it would lose that topic's records", l.path(""))
	}
	return nil
}

// newBytes estimates the unpacked size of the batches from common on. The log knows only their stored size, and reading them all would
// take as long as the rollback, so a few batches stand for the others.
func (l *backLog) newBytes() (int64, error) {
	const samples = 4
	first := max(l.common, l.ends.Start)
	stored, unpacked := 0, 0
	for i := range min(samples, l.ends.Next-first) {
		from := first + (l.ends.Next-first)*(2*i+1)/(2*samples)
		read, err := l.log.Read(log.ReadRequest{From: from, UpTo: l.ends.Next, MaxBytes: 1, MinOneBatch: true})
		if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) { // retention continues
			continue
		} else if err != nil {
			return 0, err
		}
		batches, err := read.Append(nil)
		if read.Release(); err != nil {
			return 0, err
		}
		for b := range kafkaproto.Batches(batches) {
			stored += len(b)
			unpacked += b.UnpackedLen()
		}
	}
	return int64(float64(log.Carry(l.log).SizeFrom(l.common)) * max(float64(unpacked)/float64(max(stored, 1)), 1)), nil
}

// onlyTiered is the refusal for a log whose oldest records have left the disk.
func onlyTiered(ends log.Ends) error {
	return fmt.Errorf("offsets %d to %d are only in tiered storage, and import back cannot write them to Kafka's directories. To keep them, copy the "+
		"topic with a consumer or MirrorMaker first. Disabling the topic's tiering allows the rollback, but permanently deletes these records, "+
		"including those that Kafka's own segments still hold", ends.Start, ends.Local-1)
}

func (l *backLog) stage(ctx context.Context) error {
	files, err := listLog(l.fs, l.path(""))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if equal, err := l.endsAtCommon(files.segments); err != nil || equal && l.ends.Next == l.common {
		return err
	}
	added, err := l.stageNewSegments(ctx)
	if err != nil {
		return err
	}
	old := slices.DeleteFunc(files.segments, func(s *segment) bool { return s.base >= l.common })
	fits, err := l.endsAtCommon(old)
	switch compacted := l.records < int64(l.ends.Next-l.common); {
	case err != nil:
		return err
	case compacted:
	case fits || len(old) == 0:
		old = nil
	default:
		old = old[len(old)-1:]
	}
	if err := l.stageSmallFiles(); err != nil {
		return err
	}
	err = l.stageOldSegments(ctx, old)
	l.moves = append(l.moves, added...)
	return err
}

func (l *backLog) endsAtCommon(segments []*segment) (bool, error) {
	if len(segments) == 0 {
		return false, nil
	}
	found, err := segments[len(segments)-1].scanTail(l.fs)
	return !found.broken() && found.next == l.common, err
}

func (l *backLog) stageSmallFiles() error {
	epochs, err := readOptional(l.fs, l.path(epochsFile), kafkaimport.ReadEpochs)
	if err != nil {
		return err
	}
	stage := func(name string, data []byte) error {
		l.moves = append(l.moves, move{l.staging + name, l.path(name)})
		return l.fs.WriteFileAtomic(l.staging+name, data)
	}
	if !l.hasID {
		if err := stage(topicIDFile, kafkaimport.EncodeTopicID(l.log.ID().Topic)); err != nil {
			return err
		}
	}
	return stage(epochsFile, epochs.Below(l.common).Encode())
}

// stageNewSegments writes the records from common on. The last segment is empty if no batch tells Kafka where the log ends.
func (l *backLog) stageNewSegments(ctx context.Context) (moves []move, err error) {
	in := &batchReader{log: l.log, next: l.common, end: l.ends.Next}
	for end := kafkaproto.NoOffset; end < l.ends.Next; {
		first, err := in.peek()
		if err != nil {
			return nil, err
		}
		base := l.ends.Next
		if first != nil {
			base = first.BaseOffset()
		}
		if start := max(l.common, l.ends.Start); moves == nil && base > start {
			base = start // Kafka's log begins no earlier than its first segment
		}
		m := move{to: l.path(kafkaimport.FileName(base, logSuffix))}
		if m.from, end, err = l.stageSegment(ctx, in, base, backSegmentBytes); err != nil {
			return nil, err
		}
		moves = append(moves, m)
	}
	return moves, nil
}

func (l *backLog) stageOldSegments(ctx context.Context, old []*segment) error {
	l.rewritten = l.common
	for i, s := range old {
		in := &batchReader{log: l.log, next: s.base, end: l.common}
		if i+1 < len(old) {
			in.end = old[i+1].base
		}
		staged, _, err := l.stageSegment(ctx, in, s.base, math.MaxInt64)
		if err != nil {
			return err
		}
		l.rewritten, l.moves = min(l.rewritten, s.base), append(l.moves, move{staged, s.log})
	}
	return nil
}

// stageSegment writes the next batches, and returns the file and the offset behind them.
func (l *backLog) stageSegment(ctx context.Context, in *batchReader, base kafkaproto.Offset, most int64) (path string, end kafkaproto.Offset, err error) {
	path, end = l.staging+kafkaimport.FileName(base, logSuffix), base
	_, err = writeSegment(l.fs, path, func(w *segmentWriter) error {
		for w.size < most && ctx.Err() == nil {
			b, err := in.peek()
			if b == nil || b.LastOffset()-base > math.MaxInt32 {
				return err
			}
			in.skip(b)
			end, l.records = b.NextOffset(), l.records+int64(b.NumRecords())
			l.written(int64(b.UnpackedLen()))
			if b, err = kafkaimport.ForKafka(l.name.Topic, b, l.epoch); err != nil {
				return fmt.Errorf("the batch below offset %d: %w", end, err)
			}
			if err := w.add(b); err != nil {
				return err
			}
		}
		if w.size > math.MaxInt32 {
			return fmt.Errorf("segment %d has grown too large for Kafka", base)
		}
		return ctx.Err()
	})
	return path, end, err
}

// place removes from the end of the log downwards, and then adds upwards, so that the log never has a gap.
func (l *backLog) place() error {
	if len(l.moves) == 0 {
		return nil
	}
	if err := l.fs.MkdirAll(l.path("")); err != nil {
		return err
	}
	names, err := l.fs.List(l.path(""))
	if err != nil {
		return err
	}
	// Each .index goes first: without it Kafka trusts none of that segment's indexes.
	for _, suffix := range []string{".index", ""} {
		for _, name := range slices.Backward(names) {
			if !strings.Contains(name, suffix) || !l.obsolete(name) {
				continue
			}
			if err := l.fs.RemoveAll(l.path(name)); err != nil {
				return err
			}
		}
	}
	if err := l.fs.SyncDir(l.path("")); err != nil {
		return err
	}
	return moveAll(l.fs, l.moves)
}

// obsolete tells whether a file of Kafka's log must go.
func (l *backLog) obsolete(name string) bool {
	switch offset, suffix, ok := kafkaimport.ParseFileName(name); {
	case !ok || strings.HasSuffix(suffix, cleanedSuffix): // it tells Kafka which .swap files are incomplete
		return false
	case suffix == snapshotSuffix:
		return offset > l.common
	case strings.HasPrefix(suffix, logSuffix):
		return offset >= l.common
	default:
		return offset >= l.rewritten
	}
}

// batchReader reads the batches of a log from one offset up to another. It leaves out what retention has removed.
type batchReader struct {
	log          *log.Log
	next, end    kafkaproto.Offset
	cursor       log.Cursor
	buffer, rest []byte
}

// peek returns the next batch, or nil at the end and with an error.
func (r *batchReader) peek() (kafkaproto.Batch, error) {
	for len(r.rest) == 0 {
		if r.next = max(r.next, r.log.Ends().Start); r.next >= r.end {
			return nil, nil
		}
		if ends := r.log.Ends(); r.next < ends.Local && ends.Start < ends.Local { // local retention continues during the rollback
			return nil, onlyTiered(ends)
		}
		read, err := r.log.Read(log.ReadRequest{From: r.next, UpTo: r.end, MaxBytes: scanBuffer, MinOneBatch: true, Cursor: &r.cursor})
		if err != nil {
			return nil, err
		}
		r.buffer, err = read.Append(r.buffer[:0])
		next := read.Next
		if read.Release(); err != nil || next <= r.next { // the second: compaction has left nothing up to the end
			return nil, err
		}
		r.rest, r.next = r.buffer, next
	}
	b, _, err := kafkaproto.NextBatch(r.rest)
	return b, err
}

func (r *batchReader) skip(b kafkaproto.Batch) { r.rest = r.rest[len(b):] }
