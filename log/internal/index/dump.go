package index

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// DumpedKey is a key with its value, as text. It converts to log.IndexKey.
type DumpedKey struct {
	Kind      string
	Partition string
	Last      *int64
	Value     string
}

// Dump calls each with every key, until it returns false.
func (x *Index) Dump(each func(DumpedKey) bool) error {
	return x.scan([]byte{0}, []byte{0xff}, func(k, val []byte) (bool, error) { return each(dumpKey(k, val)), nil })
}

func textOrError(text string, err error) string {
	if err != nil {
		return err.Error()
	}
	return text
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

func dumpKey(k, val []byte) DumpedKey {
	out := DumpedKey{Kind: indexKinds[k[0]]}
	if out.Kind == "" {
		return DumpedKey{Kind: "unknown", Value: hex.EncodeToString(k) + " " + hex.EncodeToString(val)}
	}
	var last offset
	switch k[0] {
	case indexkey.File, indexkey.Engine, indexkey.Stats, indexkey.Contents, indexkey.Frames, indexkey.Garbage, indexkey.Checksum:
	case indexkey.Meta, indexkey.State, indexkey.Delta, indexkey.Segment, indexkey.Tiered, indexkey.Retention,
		indexkey.Checked, indexkey.Removal, indexkey.FirstSegment:
		id, err := indexkey.DecodeLog(k)
		out.Partition = textOrError(id.String(), err)
	default:
		id, o, err := indexkey.DecodeOffset(k)
		last, out.Partition = o, textOrError(id.String(), err)
		n := int64(o)
		out.Last = &n
	}
	text, err := dumpValue(k, val, last)
	out.Value = textOrError(text, err)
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
			m.Start, m.Next, m.High, m.Incarnation, format.FileWAL.Name(m.Checkpoint), m.Quarantined), err
	case indexkey.Stats:
		var s catalog.Stats
		id, err := indexkey.DecodeFile(k)
		err = errors.Join(err, s.Decode(val))
		return fmt.Sprintf("file %d: %d frames, %d bytes, deleted records since %d, only expired %v", id, s.Frames, s.Payload, s.DeletedAt, s.OnlyExpired()), err
	case indexkey.Section:
		var s Section
		err := s.decode(last, val)
		return fmt.Sprintf("offsets %d to %d, %d bytes in %d runs, %s, loose %v", s.Base, s.Last, s.Bytes, s.runs, dumpTime(s.MaxTime), s.loose), err
	case indexkey.FirstSegment:
		var f FirstSegment
		err := f.decode(val)
		return fmt.Sprintf("at least offsets %d to %d, %d bytes, %s", f.Start, f.Next-1, f.Bytes, dumpTime(f.MaxTime)), err
	case indexkey.Removal, indexkey.Checksum:
		return fmt.Sprintf("%x", val), nil
	case indexkey.Garbage:
		n, _ := binary.Uvarint(val)
		return fmt.Sprintf("%d bytes", n), nil
	case indexkey.Checked:
		return fmt.Sprintf("%d files with checked abort markers", len(val)/4), nil
	case indexkey.Retention:
		s, _, err := stored.DecodeRetention(val)
		return fmt.Sprintf("%d ms, %d bytes, lowered at offset %d", s.Time, s.Bytes, s.LoweredAt), err
	case indexkey.Frames:
		id, keyErr := indexkey.DecodeFile(k)
		frames, err := stored.DecodeFrameMap(val)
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
		return fmt.Sprintf("format %d, directory %x, sealed up to %s at %d, sequence %d, newest file %s", s.Version, s.Directory, format.FileWAL.Name(s.Sealed), s.End, s.Sequence, format.FileWAL.Name(s.Newest)), err
	}
}
