package log

// How erasure finds the dead frames of a file: they are in its frame map, and have no entry in the index. Bytes that are in neither, such as
// control frames, stay.

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

var errLiveErased = errors.New("the erasure list overlaps a live frame")

// findDeadFrames sets old, found, logs and partlyLive.
func (x *erasure) findDeadFrames(f *file) error {
	list, err := datafile.ReadErasureList(x.e.fs.Open, f.path, format.SaltOf(x.e.files.directory, f.id))
	if err != nil {
		return err
	}
	if x.old = list.Ranges; x.old.Bytes() < x.info.Erasure.Listed {
		return &CorruptionError{File: f.path + datafile.ErasedSuffix, Detail: datafile.ErrErasureList.Error()}
	}
	frames, err := x.frameMap(f)
	if err != nil {
		return err
	}
	live, err := x.liveEntries()
	if err != nil {
		return err
	}
	for i, frame := range frames {
		length, isLive := live[frame.Pos]
		delete(live, frame.Pos)
		switch {
		case isLive && (x.old.Contains(frame.Begin()) || x.old.NextBegin(frame.Begin()) < frame.End()):
			return &CorruptionError{File: f.path, Position: frame.Begin(), Detail: errLiveErased.Error()}
		case isLive && length < frame.Length: // the log was truncated in the frame
			x.partlyLive[frame.Log] = true
			continue
		case isLive:
			continue
		case !x.old.Contains(frame.Begin()):
			x.logs[frame.Log] = true
			x.found.Add(frame.Begin(), frame.End())
		}
		x.addSyncMark(frames[i:])
	}
	if len(live) > 0 {
		return &CorruptionError{File: f.path, Detail: fmt.Sprintf("%d index entries are not in the file's frame map", len(live))}
	}
	return nil
}

// addSyncMark adds the sync mark after the first of the frames, if there is one, so that it does not divide a range. No other frame is as
// short.
func (x *erasure) addSyncMark(frames stored.FrameMap) {
	if end := frames[0].End(); len(frames) > 1 && frames[1].Begin() == end+format.FrameHeaderLen && !x.old.Contains(end) {
		x.found.Add(end, end+format.FrameHeaderLen)
	}
}

// liveEntries returns the lengths of the file's entries by their positions. They must add up to its live bytes, which the index counts
// independently. So a frame is no more likely to be erased by mistake than its file is to be unlinked.
func (x *erasure) liveEntries() (map[uint32]uint32, error) {
	id := x.info.ID
	live, bytes := map[uint32]uint32{}, int64(0)
	runs, err := x.e.index.RunsIn(map[uint32]*catalog.File{id: x.info})
	for i := 0; i < len(runs) && err == nil; i++ {
		r := &runs[i]
		var first stored.Entry
		err = x.e.index.Entries(r.Log, r.Base, r.Last+1, func(e *stored.Entry) (bool, error) {
			if e.File == id {
				first = cmp.Or(first, *e)
				live[e.Pos] = e.Length
				bytes += int64(e.Length)
			}
			return true, nil
		})
		if err == nil && r.After == 0 && x.clearsRemnants { // the log's first run
			err = x.checkLogStart(r.Log, &first)
		}
		x.worker.Yield()
	}
	if err == nil && bytes != x.info.Live {
		err = fmt.Errorf("%w: its entries have changed", errFileBusy)
	}
	return live, x.e.handleIndexError(err)
}

// checkLogStart notes a frame that has whole batches below the log start offset.
func (x *erasure) checkLogStart(id tp, e *stored.Entry) error {
	start, err := x.e.index.LogStart(id)
	if err != nil || start <= e.Base || e.Length == 0 {
		return err
	}
	below, err := x.e.shorten(e, start)
	if below.Length > 0 {
		x.partlyLive[id] = true
	}
	return err
}

// frameMap returns the file's frame map. If the index has none, it reads the whole file, once.
func (x *erasure) frameMap(f *file) (frames stored.FrameMap, err error) {
	frames, found, err := x.e.index.Frames(f.id)
	if found || err != nil {
		return frames, x.e.handleIndexError(err)
	}
	s, err := datafile.Open(func(path string) (env.File, error) { return openUncached(x.e.fs, path, x.worker) }, f.path, x.e.files.directory)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for off := int64(format.FileHeaderLen); off < x.info.End; {
		h, _, err := s.Frame(off)
		if err != nil && !diskio.IsIO(err) {
			err = s.CorruptionAt(off, err)
		}
		if err = cmp.Or(err, x.e.usable()); err != nil {
			return nil, err
		}
		if h.Kind == format.FrameData {
			frames.Add(h.Log, entryOf(&h))
		}
		off += h.Span()
	}
	return frames, x.e.seal.runJob(func() error {
		b := x.e.seal.newChange()
		if b.Info(f.id) == nil {
			return diskio.ErrUnlinked
		}
		b.SetFrames(f.id, frames)
		return x.e.seal.ingest(b)
	})
}
