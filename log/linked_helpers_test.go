package log

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustRead(w *world, path string) []byte {
	w.t.Helper()
	b, err := w.mem.ReadFile(path)
	must(w.t, err)
	return b
}

// kafkaLog writes segments with their two indexes, as Apache Kafka does.
type kafkaLog struct {
	ImportedLog
	w       *world
	epoch   kafkaproto.LeaderEpoch
	batches []kafkaproto.Batch
	places  []filePos // of each batch: the number of its segment from 1 on, and its position

	// Of the active segment.
	base               offset
	data, index, times []byte
	newest             kafkaproto.Timestamp
}

func newKafkaLog(w *world, id tp, start offset) *kafkaLog {
	return &kafkaLog{ImportedLog: ImportedLog{ID: id, Start: start, End: start}, w: w, base: start, newest: -1}
}

func (k *kafkaLog) add(b kafkaproto.Batch) kafkaproto.Batch {
	be := binary.BigEndian
	b.SetBaseOffset(k.End)
	b.SetPartitionLeaderEpoch(k.epoch)
	if n := len(k.Epochs); n == 0 || k.Epochs[n-1].Epoch != k.epoch {
		k.Epochs = append(k.Epochs, EpochStart{k.epoch, k.End})
	}
	relative := uint32(b.LastOffset() - k.base)
	if len(k.data) > 0 && len(k.batches)%2 == 0 {
		k.index = be.AppendUint32(be.AppendUint32(k.index, relative), uint32(len(k.data)))
	}
	if b.MaxTimestamp() > k.newest {
		k.newest, k.times = b.MaxTimestamp(), be.AppendUint32(be.AppendUint64(k.times, uint64(b.MaxTimestamp())), relative)
	}
	k.batches, k.places = append(k.batches, b), append(k.places, filePos{uint32(len(k.Segments) + 1), int64(len(k.data))})
	k.data, k.End, k.HighWatermark = append(k.data, b...), b.NextOffset(), b.NextOffset()
	return b
}

// roll ends the active segment. It has zeros behind its batches, as after a crash.
func (k *kafkaLog) roll() ImportedSegment {
	name := fmt.Sprintf("/kafka/%s/%020d", k.ID, k.base)
	must(k.w.t, makeDir(k.w.mem, filepath.Dir(name)))
	for suffix, data := range map[string][]byte{".log": slices.Concat(k.data, zeros[:100]), ".index": k.index, ".timeindex": k.times} {
		must(k.w.t, k.w.mem.WriteFileAtomic(name+suffix, data))
	}
	s := ImportedSegment{Path: name + ".log", Index: name + ".index", Base: k.base, Bytes: int64(len(k.data)), MaxTimestamp: k.newest}
	k.Segments, k.base, k.data, k.index, k.times, k.newest = append(k.Segments, s), k.End, nil, nil, nil, -1
	return s
}

// plainKafkaLog has batches of three records, a millisecond apart, in leader epoch 5.
func plainKafkaLog(w *world, segments, batches, size int) *kafkaLog {
	k := newKafkaLog(w, topic(1, 0), 0)
	k.epoch = 5
	for range segments {
		for range batches {
			k.add(spec{n: 3, size: size, time: testTime.UnixMilli() + int64(len(k.batches))}.batch(w.t))
		}
		k.roll()
	}
	return k
}

// flip changes a bit of a batch under the name that Kafka gave its segment.
func (k *kafkaLog) flip(batch, bit int) {
	p := k.places[batch]
	flipBit(k.w, k.Segments[p.file-1].Path, p.pos*8+int64(bit))
}

func flipBit(w *world, path string, bit int64) {
	h, err := w.mem.OpenReadWrite(path)
	must(w.t, err)
	_, err = h.WriteVAt([][]byte{{mustRead(w, path)[bit/8] ^ 0x80>>(bit%8)}}, bit/8)
	must(w.t, err)
	must(w.t, h.SyncData())
	must(w.t, h.Close())
}

func tryImport(w *world, o ImportOptions, logs ...*kafkaLog) (err error) {
	d, err := OpenDirectory(w.env(), testDir, 1)
	if err != nil {
		return err
	}
	defer closeInto(d, &err)
	var all []ImportedLog
	for _, k := range logs {
		all = append(all, k.ImportedLog)
	}
	return Import(d, all, o)
}

func mustImport(w *world, logs ...*kafkaLog) {
	w.t.Helper()
	must(w.t, tryImport(w, ImportOptions{}, logs...))
}

// open imports the log, and opens it.
func (k *kafkaLog) open() (*Engine, *Log) {
	mustImport(k.w, k)
	return k.openOn(k.w)
}

func (k *kafkaLog) openOn(w *world) (*Engine, *Log) {
	w.t.Helper()
	e := w.open(nil)
	l, ok := e.Log(k.ID)
	if !ok {
		w.t.Fatalf("log %s is gone", k.ID)
	}
	return e, l
}

func wantBatches(t testing.TB, got, want []kafkaproto.Batch) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(a, b kafkaproto.Batch) bool { return bytes.Equal(a, b) }) {
		t.Fatalf("%d batches were read, which are not the %d that are wanted", len(got), len(want))
	}
}

func linkedPath(name string) string { return filepath.Join(testDir, linkedDir, name) }
