package log

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// sortedWriter builds the frames of a sorted file, in the buffer of its output. The caller adds the batches of one run after the other, in the
// order of the table, and calls endRun after each run.
type sortedWriter struct {
	output  *sortedOutput
	out     sortedFile
	salt    uint64
	run     int
	head    format.FrameHeader // of the open frame, to which add adds; length 0 if there is none
	frameAt int                // where that frame starts in the buffer
}

// createSorted creates the file and writes its table. If it returns a writer with an error, the caller must call remove.
func createSorted(j *job, table []datafile.SortedRun, class diskspace.Class, direct bool) (*sortedWriter, error) {
	e := j.e
	id, err := e.write.nextFileNumber()
	if err != nil {
		return nil, err
	}
	directory := e.opts.Directory.ID()
	w := &sortedWriter{
		out:  sortedFile{id: id, table: table, entries: make([][]stored.Entry, len(table)), file: e.files.add(id, format.FileSorted)},
		salt: format.SaltOf(directory, id),
	}
	if j.kind.Sorts() {
		w.out.file.sortedAt = e.counts.writtenBytes.Load()
	}
	w.output, err = createOutput(j, w.out.file.path, class, direct)
	if err != nil {
		e.files.forget(id)
		return nil, err
	}
	header := format.FileHeader{Kind: format.FileSorted, ID: id, Directory: directory, Created: e.env.Clock.Now().UnixMilli()}
	w.append(header.Encode())
	var body []byte
	for i := range table {
		body = table[i].Append(body)
	}
	return w, w.addControlFrame(body)
}

func (w *sortedWriter) append(b []byte) {
	w.output.grow(len(b))
	w.output.buf = append(w.output.buf, b...)
}

func (w *sortedWriter) openFrame(h format.FrameHeader) {
	w.head = h
	w.frameAt = len(w.output.buf)
	w.append(zeros[:format.FrameHeaderLen])
}

// addControlFrame requires that no frame is open.
func (w *sortedWriter) addControlFrame(payload []byte) error {
	w.openFrame(format.FrameHeader{Kind: format.FrameControl, Epoch: -1, MaxTime: -1, Length: uint32(len(payload))})
	w.append(payload)
	return w.closeFrame()
}

// remove closes and removes an unfinished file.
func (w *sortedWriter) remove() error {
	return errors.Join(w.output.close(), w.output.e.files.unlink(w.out.id))
}

// add adds a batch to the run. from is the header of the frame that it was read from. The bytes are copied.
func (w *sortedWriter) add(b kafkaproto.Batch, from *format.FrameHeader) error {
	h := &w.head
	if h.Length > 0 && int(h.Length)+len(b) > sortedFrameBytes {
		if err := w.closeFrame(); err != nil {
			return err
		}
	}
	if h.Length == 0 {
		w.openFrame(format.FrameHeader{Kind: format.FrameData, Log: w.out.table[w.run].Log, First: b.BaseOffset(), MaxTime: stored.WrittenAt(0)})
	}
	w.append(b)
	h.Length += uint32(len(b))
	h.Batches++
	h.Last, h.Epoch = b.LastOffset(), int32(b.PartitionLeaderEpoch())
	t := int64(b.MaxTimestamp())
	if t < 0 {
		t = stored.WrittenAt(stored.Millis(from.MaxTime))
	}
	h.MaxTime = max(h.MaxTime, t)
	h.Sequence = max(h.Sequence, from.Sequence)
	return nil
}

// endRun ends the current run. Later batches belong to the next one.
func (w *sortedWriter) endRun() (err error) {
	if w.head.Length > 0 {
		err = w.closeFrame()
	}
	w.run++
	return err
}

// size returns the length of the file including everything that was added.
func (w *sortedWriter) size() int64 { return w.output.size() }

// closeFrame completes the open frame, and writes the closed frames if there are enough of them.
func (w *sortedWriter) closeFrame() error {
	h, raw := &w.head, w.output.buf[w.frameAt:]
	h.At = format.At(w.out.id, w.output.pos+int64(w.frameAt))
	h.Encode(raw)
	crc := format.FrameChecksum(w.salt, raw)
	if h.Kind == format.FrameControl {
		crc = crc32.Update(crc, format.CRCTable, raw[format.FrameHeaderLen:])
	} else {
		for rest := raw[format.FrameHeaderLen:]; len(rest) > 0; {
			b, tail, err := kafkaproto.NextBatch(rest)
			if err != nil {
				return err
			}
			crc = crc32.Update(crc, format.CRCTable, b[:kafkaproto.PrefixLen])
			rest = tail
		}
		w.out.entries[w.run] = append(w.out.entries[w.run], entryOf(h))
	}
	binary.BigEndian.PutUint32(raw[format.CRCOffset:], crc)
	w.append(zeros[:format.AlignUp(w.size())-w.size()])
	*h = format.FrameHeader{}
	return w.output.writePieces()
}

// finish writes the trailer, and makes the file and its directory entry durable.
func (w *sortedWriter) finish() (*sortedFile, error) {
	w.out.end = w.size()
	err := w.addControlFrame(datafile.EncodeTrailer(w.out.table, w.out.entries))
	if err == nil {
		err = w.output.finish()
	}
	if err != nil {
		return nil, err
	}
	return &w.out, nil
}
