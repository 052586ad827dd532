package log

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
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
	if _, _, ok := format.ParseName(filepath.Base(path)); !ok {
		return nil, fmt.Errorf("%s is not a log data file: expected its original name, ten digits followed by .wal or .sorted", path)
	}
	directory, err := directoryOf(fs, path)
	if err != nil {
		return nil, err
	}
	s, err := datafile.Open(fs.Open, path, directory)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	d := &WALDump{File: path, Size: s.Size, Created: s.Header.Created, Directory: hex.EncodeToString(directory[:]), Frames: []WALFrame{}}
	if err := s.StartErr(); err != nil {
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
	s, err := datafile.Open(fs.Open, path, directory)
	if err != nil {
		return directory, err
	}
	defer s.Close()
	return s.Header.Directory, nil
}

func (d *WALDump) read(s *datafile.Scanner, off int64, limit int) error {
	if r, erased := s.Erased.Ranges.Find(off); erased {
		off = r.Begin
	}
	d.End = off
	for off < s.Size && (limit == 0 || len(d.Frames) < limit) {
		h, payload, err := s.Frame(off)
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
		next, bad := s.Resync(off, s.Size)
		if bad != nil {
			return bad
		}
		if next >= s.Size {
			var empty bool
			if empty, bad = s.EndsAt(off); bad != nil || empty {
				return bad
			}
		}
		d.Damage = append(d.Damage, WALDamage{off, next - off, err.Error()})
		off = next
	}
	return nil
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
		table, err := datafile.DecodeTable(format.AppendControl(nil, format.CtlRun, c.Log, c.Body))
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

// DumpIndex reads at most limit keys (0: all) from the index of a data directory that no broker is using. It modifies
// nothing.
func DumpIndex(fs env.FS, dir string, limit int) ([]IndexKey, error) {
	if _, err := fs.List(filepath.Join(dir, index.DirName)); err != nil {
		return nil, err
	}
	lock, err := lockDir(fs, dir)
	if err != nil {
		return nil, err
	}
	x, err := index.Inspect(fs, dir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	keys := []IndexKey{}
	err = x.Dump(func(k index.DumpedKey) bool {
		keys = append(keys, IndexKey(k))
		return limit == 0 || len(keys) < limit
	})
	return keys, errors.Join(err, x.Close(), lock.Close())
}
