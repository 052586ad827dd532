package log

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// WALDump is the readable content of a WAL file, for debugging. Positions are in bytes from the start of the file.
type WALDump struct {
	File      string      `json:"file"`
	Size      int64       `json:"size"`
	Created   int64       `json:"created,omitempty"` // ms since 1970
	Directory string      `json:"directory"`         // id of the data directory
	Header    string      `json:"headerProblem,omitempty"`
	Frames    []WALFrame  `json:"frames"`
	Damage    []WALDamage `json:"damage,omitempty"`
	End       int64       `json:"end"` // end of the last frame; nothing was written after it
}

// WALFrame is an intact frame. docs/format/frame.md describes its fields.
type WALFrame struct {
	Position  int64        `json:"position"`
	Length    int64        `json:"length"` // with header and padding
	Sequence  uint64       `json:"sequence"`
	Synced    string       `json:"synced"` // file:position
	Partition string       `json:"partition,omitempty"`
	Epoch     int32        `json:"leaderEpoch,omitempty"`
	Gap       uint32       `json:"gap,omitempty"`
	Batches   []WALBatch   `json:"batches,omitempty"`
	Control   []WALControl `json:"control,omitempty"`
	// Erased marks a range of removed frames. Only Position and Length are set.
	Erased bool `json:"erased,omitempty"`
}

// WALBatch is the header of a record batch.
type WALBatch struct {
	Position      int64  `json:"position"`
	Length        int    `json:"length"`
	First         int64  `json:"firstOffset"`
	Last          int64  `json:"lastOffset"`
	Records       int32  `json:"records"`
	Codec         string `json:"codec"`
	MaxTimestamp  int64  `json:"maxTimestamp"`
	ProducerID    int64  `json:"producerId"`
	ProducerEpoch int16  `json:"producerEpoch"`
	FirstSequence int32  `json:"firstSequence"`
	Transactional bool   `json:"transactional,omitempty"`
	Control       bool   `json:"control,omitempty"`
}

// WALControl is a record of a control frame; docs/format/control.md has its kinds.
type WALControl struct {
	Kind      string `json:"kind"`
	Partition string `json:"partition,omitempty"`
	Value     string `json:"value,omitempty"`
}

// WALDamage is a range of bytes without an intact frame: corruption or, at the end of the newest file, a torn tail.
type WALDamage struct {
	Position int64  `json:"position"`
	Length   int64  `json:"length"`
	Problem  string `json:"problem"`
}

// DumpWAL reads a WAL file or a sorted file without modifying it. It starts with the first frame at or after from, and
// returns at most limit frames (0: all). The directory may be in use, and the file may be a copy outside its directory.
// Corruption is part of the dump; an error means that the file could not be read.
func DumpWAL(fs env.FS, path string, from int64, limit int) (*WALDump, error) {
	if _, _, ok := parseFileName(filepath.Base(path)); !ok {
		return nil, fmt.Errorf("%s is not a log data file: expected its original name, ten digits followed by .wal or .sorted", path)
	}
	directory, err := directoryOf(fs, path)
	if err != nil {
		return nil, err
	}
	s, err := openScanner(fs.Open, path, directory)
	if err != nil {
		return nil, err
	}
	defer s.close()
	d := &WALDump{File: path, Size: s.size, Created: s.header.Created, Directory: hex.EncodeToString(directory[:]), Frames: []WALFrame{}}
	if err := s.startErr(); err != nil {
		d.Header = err.Error()
	}
	return d, d.read(s, max(format.AlignUp(from), format.FileHeaderLen), limit)
}

// directoryOf finds the directory id that the frames' checksums depend on. It looks in the directory's meta.properties, then in the
// file's header.
func directoryOf(fs env.FS, path string) (directory [16]byte, err error) {
	if data, err := fs.ReadFile(filepath.Join(filepath.Dir(filepath.Dir(path)), metaFile)); err == nil {
		var m metaProperties
		if m.decode(string(data)) == nil {
			return m.directory, nil
		}
	}
	s, err := openScanner(fs.Open, path, directory)
	if err != nil {
		return directory, err
	}
	defer s.close()
	return s.header.Directory, nil
}

func (d *WALDump) read(s *scanner, off int64, limit int) error {
	if r, erased := s.erased.ranges.find(off); erased {
		off = r.begin
	}
	d.End = off
	for off < s.size && (limit == 0 || len(d.Frames) < limit) {
		h, payload, err := s.frame(off)
		if diskio.IsIO(err) {
			return err
		}
		if err == nil {
			frame, err := dumpFrame(&h, payload, off)
			if err != nil {
				d.Damage = append(d.Damage, WALDamage{off, h.Span(), err.Error()})
			} else {
				d.Frames = append(d.Frames, frame)
			}
			off += h.Span()
			d.End = off
			continue
		}
		next, bad := s.resync(off, s.size)
		if bad != nil {
			return bad
		}
		if next >= s.size {
			var empty bool
			if empty, bad = s.empty(off); bad != nil || empty {
				return bad
			}
		}
		d.Damage = append(d.Damage, WALDamage{off, next - off, err.Error()})
		off = next
	}
	return nil
}

// empty reports whether the file has zeros from off to the end of that block, which marks its end if no frame follows.
// In a recycled file, stale bytes may follow from the next block on.
func (s *scanner) empty(off int64) (bool, error) {
	b, err := s.bytes(off, int(min(env.BlockSize-off%env.BlockSize, s.size-off)))
	return err == nil && bytes.Equal(b, zeros[:len(b)]), err
}

func dumpFrame(h *format.FrameHeader, payload []byte, off int64) (WALFrame, error) {
	f := WALFrame{Position: off, Length: h.Span(), Sequence: h.Sequence, Synced: h.Synced.String()}
	if h.Kind == format.FrameErased {
		return WALFrame{Position: off, Length: h.Span(), Erased: true}, nil
	}
	if h.Kind == format.FrameControl {
		for len(payload) > 0 {
			c, rest, err := format.NextControl(payload)
			if err != nil {
				return f, err
			}
			f.Control = append(f.Control, dumpControl(&c))
			payload = rest
		}
		return f, nil
	}
	f.Partition, f.Epoch, f.Gap = h.Log.String(), h.Epoch, h.Gap
	for at := off + format.FrameHeaderLen; len(payload) > 0; {
		b, rest, err := kafkaproto.NextBatch(payload)
		if err != nil {
			return f, err
		}
		f.Batches = append(f.Batches, WALBatch{
			Position: at, Length: len(b), First: int64(b.BaseOffset()), Last: int64(b.LastOffset()), Records: b.NumRecords(),
			Codec: b.Codec().String(), MaxTimestamp: int64(b.MaxTimestamp()), ProducerID: int64(b.ProducerID()),
			ProducerEpoch: int16(b.ProducerEpoch()), FirstSequence: b.BaseSequence(), Transactional: b.IsTransactional(), Control: b.IsControl(),
		})
		at += int64(len(b))
		payload = rest
	}
	return f, nil
}

var controlNames = map[format.ControlType]string{
	format.CtlCreate:     "create",
	format.CtlDelete:     "delete",
	format.CtlTruncate:   "truncate",
	format.CtlStart:      "start",
	format.CtlEpoch:      "epoch",
	format.CtlCheckpoint: "checkpoint",
	format.CtlEnd:        "end",
	format.CtlHigh:       "high watermark",
	format.CtlQuarantine: "quarantine",
	format.CtlRoster:     "roster",
	format.CtlUnlink:     "unlink",
	format.CtlRun:        "run",
	format.CtlSorted:     "sorted file",
	format.CtlLogStart:   "log start",
	format.CtlTieredEnd:  "tiered end",
	format.CtlState:      "state",
	format.CtlFrames:     "frames",
}

func dumpControl(c *format.Control) WALControl {
	out := WALControl{Kind: controlNames[c.Kind], Partition: c.Log.String()}
	if out.Kind == "" {
		out.Kind = "kind " + strconv.Itoa(int(c.Kind))
	}
	switch c.Kind {
	case format.CtlEnd, format.CtlRoster, format.CtlUnlink, format.CtlSorted, format.CtlFrames:
		out.Partition = ""
	}
	switch c.Kind {
	case format.CtlTruncate, format.CtlStart, format.CtlHigh, format.CtlQuarantine, format.CtlLogStart, format.CtlTieredEnd:
		out.Value = strconv.FormatInt(c.Int(), 10)
	case format.CtlEpoch:
		out.Value = fmt.Sprintf("%d from %d", int32(binary.BigEndian.Uint32(c.Body)), int64(binary.BigEndian.Uint64(c.Body[4:])))
	case format.CtlUnlink:
		out.Value = fmt.Sprintf("file %d", binary.BigEndian.Uint32(c.Body))
	case format.CtlSorted:
		out.Value = fmt.Sprintf("%s ends at %d", format.FileSorted.Name(c.Sorted().ID), c.Sorted().End)
	case format.CtlRun:
		table, err := decodeTable(format.AppendControl(nil, format.CtlRun, c.Log, c.Body))
		out.Value = orError("", err)
		if err == nil {
			out.Value = table[0].String()
		}
	case format.CtlEnd:
		out.Value = dumpEnd(c.Body)
	case format.CtlRoster:
		ids, err := format.DecodeRoster(c.Body)
		out.Value = orError(fmt.Sprintf("%d logs", len(ids)), err)
	case format.CtlCheckpoint:
		out.Value = dumpCheckpoint(c.Body)
	}
	return out
}

var endReasons = map[format.EndReason]string{
	format.EndFull:      "full",
	format.EndRecovered: "found by a recovery",
	format.EndWrite:     "a write failed because the disk was full",
	format.EndFirst:     "the first file",
}

func dumpEnd(body []byte) string {
	var w format.WALEnd
	if err := w.Decode(body); err != nil {
		return err.Error()
	}
	names := make([]string, len(w.Files))
	for i, f := range w.Files {
		names[i] = format.At(f.ID, int64(f.End)).String()
	}
	return fmt.Sprintf("the WAL ended at %s (%s), sequence %d, files %s", w.Prev, endReasons[w.Reason], w.Sequence, strings.Join(names, " "))
}

func dumpCheckpoint(body []byte) string {
	var c checkpoint
	if err := c.decode(body); err != nil {
		return err.Error()
	}
	var s stored.LogState
	err := s.Decode(c.state)
	return orError(fmt.Sprintf("start %d, end %d, high watermark %d, %d epochs, %d producers, %d aborted transactions",
		c.meta.Start, c.meta.Next, c.meta.High, len(s.Epochs), s.Producers().Size(), len(c.aborted)), err)
}

func orError(text string, err error) string {
	if err != nil {
		return err.Error()
	}
	return text
}

// IndexKey is a key of the index with its value; docs/format/index.md describes the kinds.
type IndexKey struct {
	Kind      string `json:"kind"`
	Partition string `json:"partition,omitempty"`
	Last      *int64 `json:"lastOffset,omitempty"`
	Value     string `json:"value"`
}

var indexKinds = map[byte]string{
	indexkey.Entry:        "entry",
	indexkey.Run:          "run",
	indexkey.Aborted:      "aborted",
	indexkey.Meta:         "meta",
	indexkey.State:        "state",
	indexkey.Hole:         "hole",
	indexkey.Segment:      "segment",
	indexkey.Tiered:       "tiered",
	indexkey.File:         "file",
	indexkey.Engine:       "engine",
	indexkey.Delta:        "state delta",
	indexkey.Stats:        "file statistics",
	indexkey.Contents:     "file contents",
	indexkey.Retention:    "retention",
	indexkey.Garbage:      "deleted keys",
	indexkey.Frames:       "frame map",
	indexkey.Checked:      "checked files",
	indexkey.Removal:      "pending removal",
	indexkey.Section:      "section",
	indexkey.FirstSegment: "first segment",
	indexkey.Checksum:     "checksum of sections",
}

// DumpIndex reads at most limit keys (0: all) from the index of a data directory that no broker is using. It modifies
// nothing.
func DumpIndex(fs env.FS, dir string, limit int) ([]IndexKey, error) {
	if _, err := fs.List(filepath.Join(dir, indexDir)); err != nil {
		return nil, err
	}
	lock, err := lockDir(fs, dir)
	if err != nil {
		return nil, err
	}
	x, err := inspectIndex(fs, dir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	keys := []IndexKey{}
	err = x.scan([]byte{0}, []byte{0xff}, func(k, val []byte) (bool, error) {
		keys = append(keys, dumpKey(k, val))
		return limit == 0 || len(keys) < limit, nil
	})
	return keys, errors.Join(err, x.close(), lock.Close())
}

func dumpKey(k, val []byte) IndexKey {
	out := IndexKey{Kind: indexKinds[k[0]]}
	if out.Kind == "" {
		return IndexKey{Kind: "unknown", Value: hex.EncodeToString(k) + " " + hex.EncodeToString(val)}
	}
	var last offset
	switch k[0] {
	case indexkey.File, indexkey.Engine, indexkey.Stats, indexkey.Contents, indexkey.Frames, indexkey.Garbage, indexkey.Checksum:
	case indexkey.Meta, indexkey.State, indexkey.Delta, indexkey.Segment, indexkey.Tiered, indexkey.Retention,
		indexkey.Checked, indexkey.Removal, indexkey.FirstSegment:
		id, err := indexkey.DecodeLog(k)
		out.Partition = orError(id.String(), err)
	default:
		id, o, err := indexkey.DecodeOffset(k)
		last, out.Partition = o, orError(id.String(), err)
		n := int64(o)
		out.Last = &n
	}
	text, err := dumpValue(k, val, last)
	out.Value = orError(text, err)
	return out
}

func dumpTime(t int64) string {
	if t < -1 {
		return fmt.Sprintf("no timestamp, written at %d", stored.Millis(t))
	}
	return fmt.Sprintf("max timestamp %d", t)
}

func dumpValue(k, val []byte, last offset) (string, error) {
	switch k[0] {
	case indexkey.Entry:
		var e stored.Entry
		err := e.Decode(last, val)
		return fmt.Sprintf("from %d, %d bytes at %s, epoch %d, %s", e.Base, e.Length, format.At(e.File, int64(e.Pos)), e.Epoch, dumpTime(e.MaxTime)), err
	case indexkey.Run:
		var r stored.Run
		err := r.Decode(last, val)
		return fmt.Sprintf("from %d, %d bytes in file %d, place %d, cleaned %v, %s", r.Base, r.Bytes, r.File, r.SourceWAL, r.Cleaned, dumpTime(r.MaxTime)), err
	case indexkey.Aborted:
		a, err := stored.DecodeAborted(last, val)
		return fmt.Sprintf("producer %d from %d, last stable offset %d", a.Producer, a.First, a.LastStable), err
	case indexkey.Meta:
		var m stored.Meta
		err := m.Decode(val)
		return fmt.Sprintf("start %d, end %d, high watermark %d, incarnation %d, checkpoint in %s, quarantined %d",
			m.Start, m.Next, m.High, m.Incarnation, fileName(m.Checkpoint), m.Quarantined), err
	case indexkey.Stats:
		var s catalog.Stats
		id, err := indexkey.DecodeFile(k)
		err = errors.Join(err, s.Decode(val))
		return fmt.Sprintf("file %d: %d frames, %d bytes, deleted records since %d, only expired %v", id, s.Frames, s.Payload, s.DeletedAt, s.OnlyExpired()), err
	case indexkey.Section:
		var s section
		err := s.decode(last, val)
		return fmt.Sprintf("offsets %d to %d, %d bytes in %d runs, %s, loose %v", s.base, s.last, s.bytes, s.runs, dumpTime(s.maxTime), s.loose), err
	case indexkey.FirstSegment:
		var f firstSegment
		err := f.decode(val)
		return fmt.Sprintf("at least offsets %d to %d, %d bytes, %s", f.start, f.next-1, f.bytes, dumpTime(f.maxTime)), err
	case indexkey.Removal, indexkey.Checksum:
		return fmt.Sprintf("%x", val), nil
	case indexkey.Garbage:
		n, _ := binary.Uvarint(val)
		return fmt.Sprintf("%d bytes", n), nil
	case indexkey.Checked:
		return fmt.Sprintf("%d files with checked abort markers", len(val)/4), nil
	case indexkey.Retention:
		s, _, err := decodeRetention(val)
		return fmt.Sprintf("%d ms, %d bytes, lowered at offset %d", s.time, s.bytes, s.loweredAt), err
	case indexkey.Frames:
		id, keyErr := indexkey.DecodeFile(k)
		frames, err := decodeFrameMap(val)
		return fmt.Sprintf("file %d: %d data frames", id, len(frames)), errors.Join(keyErr, err)
	case indexkey.Contents:
		runs := 0
		id, err := indexkey.DecodeFile(k)
		err = errors.Join(err, stored.DecodeExtents(val, func(stored.Extent) { runs++ }))
		return fmt.Sprintf("file %d: written with %d runs", id, runs), err
	case indexkey.State, indexkey.Delta:
		var s stored.LogState
		err := s.Decode(val)
		return fmt.Sprintf("%d epochs, %d producers", len(s.Epochs), s.Producers().Size()), err
	case indexkey.Segment:
		if len(val) != 8+stored.SegmentLen {
			return "", indexkey.ErrMalformed
		}
		s := stored.DecodeSegment(val[8:])
		return fmt.Sprintf("start %d is inside a segment from %d, %d bytes below it, %s", binary.BigEndian.Uint64(val), s.Base, s.Bytes, dumpTime(s.MaxTime)), nil
	case indexkey.Tiered:
		t, err := decodeTiered(val)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("log start %d, in the object store up to %d", t.Start, t.End), nil
	case indexkey.Hole:
		var h stored.Hole
		err := h.Decode(last, val)
		return fmt.Sprintf("from %d, lost at %s", h.First, format.At(h.File, h.Pos)), err
	case indexkey.File:
		var f catalog.File
		err := f.Decode(k, val)
		return fmt.Sprintf("%s ends at %d, sequence %d, %d bytes live in %d runs, place %d, deletions %v", f.Name(), f.End, f.Sequence, f.Live, f.Runs, f.SourceWAL, f.Deletions), err
	default:
		var s stored.EngineState
		err := s.Decode(val)
		return fmt.Sprintf("format %d, directory %x, sealed up to %s at %d, sequence %d, newest file %s", s.Version, s.Directory, fileName(s.Sealed), s.End, s.Sequence, fileName(s.Newest)), err
	}
}
