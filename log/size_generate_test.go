package log

// Writes the directory of a sizedLayout, without appending a record.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// sizedGenerator writes the keys of an index in order, to tables that are ingested together.
type sizedGenerator struct {
	t      testing.TB
	y      *sizedLayout
	x      *index.Index
	dir    string
	tables []string
	table  *sstable.Writer
}

var sizedState = (&stored.LogState{Epochs: leaderepoch.Table{{Epoch: 0, Start: 0}}}).Encode()

func (y *sizedLayout) meta(log int) stored.Meta {
	end := offset(y.batches(log) * sizedBatchRecords)
	return stored.Meta{Incarnation: 1, Next: end, High: end, Checkpoint: y.lastWAL}
}

// generate writes the index and the last WAL file, as a clean shutdown leaves them.
func (y *sizedLayout) generate(t testing.TB, dir string) {
	x := openBareIndex(t, env.NewOSFS(), dir)
	g := &sizedGenerator{t: t, y: y, x: x, dir: dir}
	last := y.writeLastWAL(t, dir)
	g.writeEntries()
	g.eachFile(indexkey.File, last, func(f *sizedFile) []byte { return f.File.Encode(nil) })
	g.eachLog(indexkey.Retention, func(int) []byte { return unlimitedRetention.Value().Encode(1) })
	g.eachFile(indexkey.Contents, last, func(f *sizedFile) []byte {
		contents := []byte{}
		for _, r := range y.table(f) {
			contents = stored.Extent{Log: r.Log, First: r.First, Last: r.Last}.Append(contents)
		}
		return contents
	})
	g.eachLog(indexkey.Meta, func(i int) []byte { m := y.meta(i); return m.Encode() })
	g.eachFile(indexkey.Stats, last, func(f *sizedFile) []byte { return f.Stats.Encode() })
	g.eachFile(indexkey.Frames, nil, func(f *sizedFile) []byte {
		var frames stored.FrameMap
		for _, frame := range y.frames(f, 0, f.End) {
			frames.Add(sizedLog(frame.log), stored.Entry{Pos: uint32(frame.pos + format.FrameHeaderLen), Length: uint32(frame.end() - frame.pos - format.FrameHeaderLen)})
		}
		return frames.Encode()
	})
	g.eachLog(indexkey.State, func(int) []byte { return sizedState })
	g.writeRuns()
	state := stored.EngineState{Version: stored.IndexVersion, Directory: y.directory, Sealed: last.ID, End: last.End, Sequence: last.Sequence}
	g.set([]byte{indexkey.Engine}, state.Encode())
	must(t, g.table.Close())
	must(t, pebbledb.DB(rawIndex(x)).Ingest(context.Background(), g.tables))
	must(t, x.Close())
}

func (y *sizedLayout) writeLastWAL(t testing.TB, dir string) *sizedFile {
	sequence := max(y.files[len(y.files)-1].Sequence, 1)
	var checkpoints []byte
	for i := range y.rates {
		cp := checkpoint{meta: y.meta(i), state: sizedState}
		checkpoints = format.AppendControl(checkpoints, format.CtlCheckpoint, sizedLog(i), cp.encode())
	}
	header := format.FileHeader{ID: y.lastWAL, Directory: y.directory, Created: testTime.UnixMilli()}
	b := y.appendControlFrame(header.Encode(), y.lastWAL, sequence+1, y.appendFileList(nil, y.files))
	b = y.appendControlFrame(b, y.lastWAL, sequence+2, checkpoints)
	must(t, os.MkdirAll(filepath.Join(dir, walDir), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, walDir, fileName(y.lastWAL)), b, 0o600))
	return &sizedFile{File: catalog.File{ID: y.lastWAL, End: int64(len(b)), Sequence: sequence + 2, SourceWAL: y.lastWAL}}
}

func (g *sizedGenerator) set(key, value []byte) {
	options := pebbledb.Options(rawIndex(g.x))
	if g.table != nil && int64(g.table.Raw().EstimatedSize()) >= options.TargetFileSizes[len(options.TargetFileSizes)-1] {
		must(g.t, g.table.Close())
		g.table = nil
	}
	if g.table == nil {
		path := filepath.Join(g.dir, fmt.Sprintf("index.seal.%d", len(g.tables)))
		f, err := options.FS.Create(path, vfs.WriteCategoryUnspecified)
		must(g.t, err)
		g.tables = append(g.tables, path)
		g.table = sstable.NewWriter(objstorageprovider.NewFileWritable(f), options.MakeWriterOptions(len(options.Levels)-1, pebbledb.DB(rawIndex(g.x)).TableFormat()))
	}
	if err := g.table.Set(key, value); err != nil { // must would take longer than Set
		g.t.Fatal(err)
	}
}

func (g *sizedGenerator) eachLog(kind byte, value func(log int) []byte) {
	for i := range g.y.rates {
		g.set(indexkey.OfLog(nil, kind, sizedLog(i)), value(i))
	}
}

// eachFile sets a key for each file of the layout, and for last unless that is nil.
func (g *sizedGenerator) eachFile(kind byte, last *sizedFile, value func(*sizedFile) []byte) {
	for _, f := range g.y.files {
		g.set(indexkey.OfFile(kind, f.ID), value(f))
	}
	if last != nil {
		g.set(indexkey.OfFile(kind, last.ID), value(last))
	}
}

func (g *sizedGenerator) writeEntries() {
	placers := make([]*framePlacer, len(g.y.files))
	for i, f := range g.y.files {
		placers[i] = g.y.placer(f)
	}
	var key, value []byte
	var frames []sizedFrame
	for i := range g.y.rates {
		for _, p := range placers {
			if i < p.f.fromLog || i >= p.f.toLog {
				continue
			}
			frames = p.appendRun(frames[:0], i)
			for _, frame := range frames {
				e := g.y.entry(p.f, frame)
				key = indexkey.OfOffset(key[:0], indexkey.Entry, sizedLog(i), e.Last)
				value = e.Encode(value[:0])
				g.set(key, value)
			}
		}
	}
}

func (g *sizedGenerator) writeRuns() {
	var key, value []byte
	for i := range g.y.rates {
		for _, f := range g.y.files {
			if i < f.fromLog || i >= f.toLog {
				continue
			}
			if r := g.y.run(f, i); r.Bytes > 0 {
				key = indexkey.OfOffset(key[:0], indexkey.Run, sizedLog(i), r.Last)
				value = r.Encode(value[:0])
				g.set(key, value)
			}
		}
	}
}

// install copies a generated directory, and adds the data files. Unless filled is set, they have their real size, but no blocks.
func (y *sizedLayout) install(t testing.TB, generated, dir string, filled bool) {
	must(t, filepath.WalkDir(generated, func(from string, d os.DirEntry, err error) error {
		to := dir + strings.TrimPrefix(from, generated)
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.MkdirAll(to, 0o700)
		case strings.HasSuffix(from, ".sst"):
			return os.Link(from, to)
		}
		b, err := os.ReadFile(from)
		must(t, err)
		return os.WriteFile(to, b, 0o600)
	}))
	buf := make([]byte, maxReadBytes)
	for _, f := range y.files {
		h, err := os.Create(filepath.Join(dir, walDir, f.Name()))
		must(t, err)
		for pos := int64(0); filled && pos < f.End; pos += maxReadBytes {
			piece := buf[:min(maxReadBytes, f.End-pos)]
			y.read(piece, pos, f)
			_, err := h.Write(piece)
			must(t, err)
		}
		if filled {
			must(t, h.Sync())
		}
		must(t, h.Truncate(f.End))
		must(t, h.Close())
	}
}
