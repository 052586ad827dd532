package log

import (
	"fmt"
	"path/filepath"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
)

// describeWAL lists the contents of the WAL files, for failure messages.
func describeWAL(w *world) (out []string) {
	dir := filepath.Join(testDir, walDir)
	ids, _ := listFiles(w.mem, dir, format.FileWAL)
	for _, id := range ids {
		s, err := datafile.Open(w.mem.Open, filepath.Join(dir, fileName(id)), debugDirectory(w))
		if err != nil {
			out = append(out, fmt.Sprint(id, err))
			continue
		}
		line := fmt.Sprintf("file %d size %d first %+v %v:", id, s.Size, s.First, s.FirstErr)
		for off := int64(format.FileHeaderLen); off < s.Size; {
			h, _, err := s.Frame(off)
			if err != nil {
				line += fmt.Sprintf(" [%d: %v]", off, err)
				off, _ = s.Resync(off, s.Size)
				continue
			}
			line += fmt.Sprintf(" %d(seq %d synced %s)", off, h.Sequence, h.Synced)
			off += h.Span()
		}
		out = append(out, line)
	}
	return out
}

// describeControls lists the control records of the WAL files.
func describeControls(w *world) (out []string) {
	dir := filepath.Join(testDir, walDir)
	ids, _ := listFiles(w.mem, dir, format.FileWAL)
	for _, id := range ids {
		s, err := datafile.Open(w.mem.Open, filepath.Join(dir, fileName(id)), debugDirectory(w))
		if err != nil {
			continue
		}
		for off := int64(format.FileHeaderLen); off < s.Size; {
			h, payload, err := s.Frame(off)
			if err != nil {
				break
			}
			if h.Kind == format.FrameData {
				out = append(out, fmt.Sprintf("%d:%d data %s %d-%d", id, off, h.Log, h.First, h.Last))
			}
			for h.Kind == format.FrameControl && len(payload) > 0 {
				c, rest, _ := format.NextControl(payload)
				out = append(out, fmt.Sprintf("%d:%d control %d %s %x", id, off, c.Kind, c.Log, c.Body))
				payload = rest
			}
			off += h.Span()
		}
	}
	return out
}

func debugDirectory(w *world) [16]byte {
	var m metaProperties
	data, _ := w.mem.ReadFile(filepath.Join(testDir, metaFile))
	_ = m.decode(string(data))
	return m.directory
}
