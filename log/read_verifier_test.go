package log

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

var flipSeed = flag.Uint64("flip-seed", 1, "seed of the bits that TestNoReaderGetsAChangedByte changes with -short")

// storedFrame is a log with several batches in one frame or chunk, between two others.
type storedFrame struct {
	w         *world
	l         *Log
	batches   []kafkaproto.Batch // of the whole log
	entry     logEntry
	path      string
	truncated bool
}

// frameLayout has the base offsets and leader epochs of the frame's batches, which have two records each.
type frameLayout struct {
	bases                     []offset
	epochs                    []kafkaproto.LeaderEpoch
	packed, truncated, linked bool
}

// With gaps, single bits move a batch next to its predecessor, next to its successor, or within a gap.
var (
	consecutiveBases = []offset{2, 4, 6, 8}
	gappedBases      = []offset{2, 5, 8, 11}
	oneEpoch         = []kafkaproto.LeaderEpoch{3, 3, 3, 3}
	frameLayouts     = map[string]frameLayout{
		"plain":               {bases: consecutiveBases, epochs: oneEpoch},
		"packed":              {bases: consecutiveBases, epochs: oneEpoch, packed: true},
		"gaps":                {bases: gappedBases, epochs: oneEpoch},
		"gap before the last": {bases: []offset{2, 4, 6, 9}, epochs: oneEpoch},
		"two epochs":          {bases: consecutiveBases, epochs: []kafkaproto.LeaderEpoch{2, 3, 3, 3}},
		"decreasing epochs":   {bases: consecutiveBases, epochs: []kafkaproto.LeaderEpoch{3, -1, 0, 3}},
		"truncated with gaps": {bases: gappedBases, epochs: oneEpoch, truncated: true},
		"imported":            {bases: consecutiveBases, epochs: oneEpoch, linked: true},
		"imported with gaps":  {bases: gappedBases, epochs: []kafkaproto.LeaderEpoch{2, 3, 3, 3}, linked: true},
	}
)

// batchAt returns a batch whose timestamps equal its offsets.
func (c frameLayout) batchAt(t *testing.T, base offset, epoch kafkaproto.LeaderEpoch, size int) kafkaproto.Batch {
	b := spec{n: 2, size: size, time: int64(base), step: 1}.batch(t)
	if c.packed {
		large := spec{n: 2, size: 1500, time: int64(base), step: 1}.batch(t)
		b = kafkaproto.Pack(make([]byte, len(large)), large)
	}
	b.SetBaseOffset(base)
	b.SetPartitionLeaderEpoch(epoch)
	return b
}

func (c frameLayout) store(t *testing.T) *storedFrame {
	f := &storedFrame{w: newWorld(t), truncated: c.truncated}
	f.batches = []kafkaproto.Batch{c.batchAt(t, 0, 2, 1)}
	for i, base := range c.bases {
		f.batches = append(f.batches, c.batchAt(t, base, c.epochs[i], 1))
	}
	f.batches = append(f.batches, c.batchAt(t, f.batches[len(c.bases)].NextOffset(), 3, 600)) // so large that the others fit into one chunk
	if c.linked {
		f.importBatches()
	} else {
		f.appendBatches()
	}
	x, _, err := findLogEntry(c.bases[1], f.l)
	must(t, err)
	parts, err := x.parts()
	must(t, err)
	f.entry = parts[0]
	f.path = f.l.e.files.lookup(x.File).path
	if f.entry.Base != c.bases[0] || f.entry.Last < c.bases[2] {
		t.Fatalf("the batches are not in one entry: %+v", f.entry.Entry)
	}
	return f
}

func (f *storedFrame) appendBatches() {
	t := f.w.t
	e := f.w.open(manual)
	l := mustLog(t, e, topic(1, 0))
	write := func(batches ...kafkaproto.Batch) {
		written := make(chan error, 1)
		_, err := l.Append(Append{Data: slices.Concat(batches...), Follower: true, Origin: OriginReplication, Done: func(err error) { written <- err }})
		must(t, err)
		must(t, <-written)
	}
	last := len(f.batches) - 1
	write(f.batches[0])
	write(f.batches[1:last]...)
	if f.truncated {
		must(t, l.Truncate(f.batches[last-1].BaseOffset()))
		write(f.batches[last-1])
	}
	write(f.batches[last])
	closeEngine(t, e)
	f.l = mustLog(t, f.w.open(manual), topic(1, 0))
}

func (f *storedFrame) importBatches() {
	k := newKafkaLog(f.w, topic(1, 0), 0)
	for i, b := range f.batches {
		k.End = b.BaseOffset()
		k.epoch = b.PartitionLeaderEpoch()
		if k.add(b); i == 0 {
			k.roll()
		}
	}
	k.roll()
	mustImport(f.w, k)
	e := f.w.open(manual)
	f.l = mustLog(f.w.t, e, k.ID)
	must(f.w.t, f.l.CheckAt(0, 1<<20)) // the first check, which computes the checksums
}

// between returns the batches that a reader of the offsets [from, upTo) must get.
func (f *storedFrame) between(from, upTo offset) (want []byte) {
	for _, b := range f.batches {
		if b.LastOffset() >= from && b.LastOffset() < upTo {
			want = append(want, b...)
		}
	}
	return want
}

// byteReaders are the ways to the bytes of a Read. A read that has none may not hide any.
var byteReaders = map[string]func(*Read) ([]byte, error){
	"Append": func(r *Read) ([]byte, error) { return r.Append(nil) },
	"Copy":   func(r *Read) ([]byte, error) { return r.Copy(make([]byte, r.CopySize(1))) },
	"ReadAt": func(r *Read) ([]byte, error) { return io.ReadAll(io.NewSectionReader(r, 0, int64(r.Bytes))) },
	"Spans":  spanBytes,
	"follower": func(r *Read) ([]byte, error) {
		data, err := spanBytes(r)
		for b := range kafkaproto.Batches(data) {
			if b.CheckCRC() != nil {
				return nil, ErrCorrupt
			}
		}
		return data, err
	},
}

func spanBytes(r *Read) (data []byte, err error) {
	spans, err := r.Spans()
	for _, s := range spans {
		part := make([]byte, s.Len)
		if _, err := s.File.ReadAt(part, s.Pos); err != nil {
			return nil, err
		}
		data = append(data, part...)
	}
	return data, err
}

// readUntilEmpty returns what a reader gets until an error or an empty read.
func (f *storedFrame) readUntilEmpty(request ReadRequest, bytesOf func(*Read) ([]byte, error)) (got []byte, err error) {
	for {
		r, err := f.l.Read(request)
		if err != nil {
			return got, err
		}
		data, err := bytesOf(r)
		r.Release()
		got = append(got, data...)
		if err != nil || len(data) == 0 {
			return got, err
		}
		for b := range kafkaproto.Batches(data) {
			request.From = b.NextOffset()
		}
	}
}

// runReaders checks that each reader gets the original or ErrCorrupt, and reports whether any has failed.
func (f *storedFrame) runReaders(what string) (failed bool) {
	t := f.w.t
	check := func(reader string, got, want []byte, err error) {
		failed = failed || err != nil
		reported := errors.Is(err, ErrCorrupt) && bytes.HasPrefix(want, got)
		if !reported && (err != nil || !bytes.Equal(got, want)) {
			t.Fatalf("%s: %s got %d bytes that are not the original %d: %v", what, reader, len(got), len(want), err)
		}
	}
	end := f.l.Ends().Written
	for name, bytesOf := range byteReaders {
		requests := []ReadRequest{{UpTo: end, MaxBytes: 1 << 20}, {UpTo: end, MaxBytes: 1}, {UpTo: end, MaxBytes: 1, Cursor: new(Cursor)}}
		for _, b := range f.batches[1:] {
			requests = append(requests, ReadRequest{From: b.LastOffset(), UpTo: end, MaxBytes: 1 << 20}, ReadRequest{UpTo: b.NextOffset(), MaxBytes: 1 << 20})
		}
		for _, r := range requests {
			r.MinOneBatch = true
			r.Follower = name == "follower"
			got, err := f.readUntilEmpty(r, bytesOf)
			check(fmt.Sprintf("%s from %d up to %d, by %d bytes,", name, r.From, r.UpTo, r.MaxBytes), got, f.between(r.From, r.UpTo), err)
		}
	}
	for _, b := range f.batches {
		want := fmt.Append(nil, TimestampOffset{b.MaxTimestamp(), b.LastOffset(), b.PartitionLeaderEpoch()})
		if found, _, err := f.l.FindTimestamp(b.MaxTimestamp(), end); err != nil {
			check("FindTimestamp", nil, want, err)
		} else {
			check("FindTimestamp", fmt.Append(nil, found), want, nil)
		}
	}
	return failed
}

// checkFlip runs the readers before and after the corruption has become a hole, which is what starts a repair.
func (f *storedFrame) checkFlip(bit int64) {
	t := f.w.t
	what := fmt.Sprintf("bit %d of byte %d of the batches", bit%8, bit/8-int64(f.entry.Pos))
	flipBit(f.w, f.path, bit)
	failed := f.runReaders(what)
	hole := f.entry.check() != nil
	inHeader := bit/8 < int64(f.entry.Pos)
	inLength := (bit/8-int64(f.entry.Pos)+format.FrameHeaderLen)/4 == format.LengthOffset/4
	needsLength := f.truncated && inLength // the index does not know where the frame ends
	switch {
	case inHeader && !needsLength && (failed || hole):
		t.Fatalf("%s: intact batches were rejected", what)
	case failed != hole, !inHeader && !hole:
		t.Fatalf("%s: a reader has failed: %t, but the check has made a hole: %t", what, failed, hole)
	}
	f.runReaders(what + ", after the check")
	file, err := f.l.e.files.acquireFor(&f.entry.Entry)
	must(t, err)
	if _, _, proven := f.l.provenPayload(file, &f.entry.Entry); proven == hole {
		t.Fatalf("%s: a rewrite would copy the batches: %t", what, proven)
	}
	f.l.e.files.release(file)
	flipBit(f.w, f.path, bit)
	f.entry.removeHole()
}

func TestNoReaderGetsAChangedByte(t *testing.T) {
	t.Parallel()
	for name, layout := range frameLayouts {
		testwait.Run(t, name, func(t *testing.T) {
			f := layout.store(t)
			if f.runReaders("intact") || f.entry.check() != nil {
				t.Fatal("intact batches were rejected")
			}
			begin := int64(f.entry.Pos)
			lowBytes := map[int64]bool{} // of the base offset, the leader epoch and the last offset delta, where a change may look plausible
			pos := begin
			for b := range kafkaproto.Batches(mustRead(f.w, f.path)[begin:][:f.entry.Length]) {
				if b.BaseOffset() > layout.bases[len(layout.bases)-1] && testing.Short() {
					break
				}
				lowBytes[pos+7], lowBytes[pos+15], lowBytes[pos+26] = true, true, true
				pos += int64(len(b))
			}
			if !layout.linked {
				begin -= format.FrameHeaderLen
			}
			rng := rand.New(rand.NewPCG(*flipSeed, 0))
			for at := begin; at < pos; at++ {
				chosen := rng.Int64N(8)
				for bit := range int64(8) {
					plausible := lowBytes[at] && bit >= 6
					if bit == chosen || plausible || !testing.Short() {
						f.checkFlip(8*at + bit)
					}
				}
			}
		})
	}
}

// The checksum cannot locate a larger corruption of the header, so only the index can prove the batches.
func TestOverwrittenFrameHeaderCostsOnlyIrregularBatches(t *testing.T) {
	t.Parallel()
	for name, readable := range map[string]bool{"plain": true, "packed": true, "gaps": false, "two epochs": false} {
		testwait.Run(t, name, func(t *testing.T) {
			f := frameLayouts[name].store(t)
			for at := range int64(format.FrameHeaderLen) {
				flipBit(f.w, f.path, 8*(int64(f.entry.Pos)-1-at))
			}
			if failed := f.runReaders(name); failed == readable || (f.entry.check() == nil) != readable {
				t.Errorf("a reader has failed: %t; the holes are %v", failed, f.l.Holes())
			}
		})
	}
}

// The verifier reads beyond a part of a frame, and must not find zeros there.
func TestErasureKeepsTheFrameOfAnUnverifiedRead(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := frameLayouts["gaps"].store(t)
		read, err := f.l.Read(ReadRequest{From: 5, UpTo: 7, MaxBytes: 1 << 20})
		must(t, err)
		defer read.Release()
		pinned, err := read.files[0].excludeReaders(nil, 0)
		must(t, err)
		if want := format.FrameHeaderLen + int64(f.entry.Length); read.Bytes != len(f.batches[2]) || pinned.Bytes() != want {
			t.Errorf("a read of %d bytes keeps %d, want %d", read.Bytes, pinned.Bytes(), want)
		}
	})
}

// Retention and compaction derive the ends of segments from batch headers.
func TestRaisedBaseOffsetEndsNoSegment(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := frameLayouts["plain"].store(t)
		f.l.SetConfig(LogConfig{Compact: true, SegmentBytes: 100})
		flipBit(f.w, f.path, 8*int64(f.entry.Pos)+8)
		end, err := f.l.cleanableEnd(f.l.Ends().Written, f.w.clock.Now())
		must(t, err)
		if end != f.entry.Last+1 {
			t.Errorf("the closed segments end at %d, want %d", end, f.entry.Last+1)
		}
		for range 2 {
			f.l.e.maintenance.reads.step()
			f.w.advance(maxRecheckDelay)
		}
		if holes := f.l.Holes(); len(holes) != 1 {
			t.Errorf("the holes are %v", holes)
		}
	})
}

// The scrubber finds a changed leader epoch by the frame's checksum. Its report must not be dismissed.
func TestScrubberTurnsAChangedPrefixIntoAHole(t *testing.T) {
	t.Parallel()
	for name, layout := range frameLayouts {
		testwait.Run(t, name, func(t *testing.T) {
			const epochBit = 8*15 + 7
			f := layout.store(t)
			flipBit(f.w, f.path, 8*int64(f.entry.Pos)+epochBit)
			corrupt, _ := scrubbed(t, f.w, f.l.e)
			if at, ok := f.l.FirstHole(); !ok || at != f.entry.Base || len(corrupt) != 1 {
				t.Errorf("the first hole is at %d (%t), after the reports %v", at, ok, corrupt)
			}
		})
	}
}

func TestFoundHolesSurviveARestart(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"plain", "imported"} {
		for _, crash := range []bool{false, true} {
			testwait.Run(t, fmt.Sprint(name, ", crash ", crash), func(t *testing.T) {
				f := frameLayouts[name].store(t)
				bit := 8 * int64(f.entry.Pos+f.entry.Length-1)
				flipBit(f.w, f.path, bit)
				if err := f.l.CheckAt(0, 1<<20); !errors.Is(err, ErrCorrupt) {
					t.Fatal(err)
				}
				w := f.w
				if crash {
					f.l.e.maintenance.reads.step()
					w = w.crashed(false)
				} else {
					closeEngine(t, f.l.e)
				}
				e := w.open(func(o *Options) {
					manual(o)
					o.Events.Corruption = func(c *CorruptionError) { t.Errorf("the startup has reported a loss: %v", c) }
				})
				if at, found := mustLog(t, e, f.l.id).FirstHole(); !found || at != f.entry.Base {
					t.Fatalf("the first hole is at %d (%t), want %d", at, found, f.entry.Base)
				}
				closeEngine(t, e)

				flipBit(w, f.path, bit)
				e = w.open(manual)
				e.maintenance.reads.step()
				if got, note := mustLog(t, e, f.l.id).Holes(), e.opts.Directory.Note(noteFoundHoles); len(got) > 0 || note != "" {
					t.Errorf("the restored file has the holes %v, and the note %q", got, note)
				}
			})
		}
	}
}
