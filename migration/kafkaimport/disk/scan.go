package disk

import (
	"bufio"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

const (
	lengthEnd     = 12 // where the length of a batch ends, which counts the bytes behind it
	smallestBatch = 26 // a message of magic 0
	scanBuffer    = 1 << 20
)

// scanned is what a scan of a segment has found.
type scanned struct {
	intact int64 // position behind the last batch that was accepted
	size   int64 // of the file
	next   kafkaproto.Offset
	newest kafkaproto.Timestamp
	old    bool  // there were messages of magic 0 or 1
	skip   int64 // the size that the first broken batch claims, if the file has so much
}

func (s *scanned) broken() bool { return s.intact < s.size }

// scan reads a segment from a position up to its end or the first broken batch: one that is cut, has a wrong CRC, or whose offsets do not
// rise. visit gets batches of format v2, valid until it returns; it may be nil. Errors are visit's, or those of the disk.
func (s *segment) scan(f env.FS, from int64, visit func(kafkaproto.Batch) error) (found scanned, err error) {
	found = scanned{intact: from, next: s.base, newest: kafkaproto.NoTimestamp}
	file, err := f.Open(s.log)
	if err != nil {
		return found, err
	}
	defer file.Close()
	if found.size, err = file.Size(); err != nil {
		return found, err
	}
	in := bufio.NewReaderSize(io.NewSectionReader(file, from, found.size-from), int(min(found.size-from, scanBuffer)))
	var stored []byte
	for found.size-found.intact >= smallestBatch {
		head, err := in.Peek(lengthEnd)
		if err != nil {
			return found, err
		}
		size := lengthEnd + int64(binary.BigEndian.Uint32(head[lengthEnd-4:]))
		if size < smallestBatch || size > found.size-found.intact {
			break
		}
		stored = slices.Grow(stored[:0], int(size))[:size]
		if _, err := io.ReadFull(in, stored); err != nil {
			return found, err
		}
		batches := batchesOf(stored)
		if batches == nil || batches[0].BaseOffset() < found.next || batches[0].BaseOffset()-s.base > math.MaxInt32 {
			found.skip = size
			break
		}
		for _, b := range batches {
			found.next, found.newest = b.NextOffset(), max(found.newest, b.MaxTimestamp())
			if visit == nil {
				continue
			}
			if err := visit(b); err != nil {
				return found, err
			}
		}
		found.intact, found.old = found.intact+size, found.old || kafkaproto.IsMessageSet(stored)
	}
	return found, nil
}

// batchesOf returns a stored batch, or an old message as batches; nil if it is broken.
func batchesOf(stored []byte) []kafkaproto.Batch {
	if kafkaproto.IsMessageSet(stored) {
		batches, _ := kafkaproto.ConvertStoredMessage(stored)
		return batches
	}
	b, _, err := kafkaproto.NextBatch(stored)
	if err != nil || b.CheckCRC() != nil {
		return nil
	}
	return []kafkaproto.Batch{b}
}

// scanTail finds where a segment ends. It reads from the last batch that the .index knows, or everything if there is no batch at that place.
func (s *segment) scanTail(f env.FS) (scanned, error) {
	index, _ := f.ReadFile(s.index) // only a hint
	from := kafkaimport.PositionBefore(index, math.MaxInt32)
	found, err := s.scan(f, from, nil)
	if err == nil && from > 0 && found.intact == from {
		return s.scan(f, 0, nil)
	}
	return found, err
}

// segmentHead describes the first batch or message of a segment.
type segmentHead struct {
	offset kafkaproto.Offset
	old    bool // it has magic 0 or 1
}

func (s *segment) readHead(f env.FS) (segmentHead, error) {
	file, err := f.Open(s.log)
	if err != nil {
		return segmentHead{}, err
	}
	defer file.Close()
	var head [smallestBatch]byte
	n, err := file.ReadAt(head[:], 0)
	if err != nil && err != io.EOF {
		return segmentHead{}, err
	}
	return segmentHead{kafkaproto.Offset(binary.BigEndian.Uint64(head[:])), kafkaproto.IsMessageSet(head[:n])}, nil
}

// segmentWriter writes batches into a new file.
type segmentWriter struct {
	file   env.File
	size   int64
	buffer []byte
}

func (w *segmentWriter) add(b kafkaproto.Batch) error {
	w.buffer, w.size = append(w.buffer, b...), w.size+int64(len(b))
	if len(w.buffer) < scanBuffer {
		return nil
	}
	return w.flush()
}

func (w *segmentWriter) flush() (err error) {
	if len(w.buffer) > 0 {
		_, err = w.file.WriteVAt([][]byte{w.buffer}, w.size-int64(len(w.buffer)))
	}
	w.buffer = w.buffer[:0]
	return err
}

// writeSegment creates a file, lets fill add batches, makes them durable, and returns their size.
func writeSegment(f env.FS, path string, fill func(*segmentWriter) error) (int64, error) {
	file, err := f.Create(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	w := &segmentWriter{file: file}
	if err := fill(w); err != nil {
		return 0, err
	}
	if err := w.flush(); err != nil {
		return 0, err
	}
	return w.size, file.SyncData()
}
