package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// manyAborts is enough for several frames of markers.
const manyAborts = 2000

// logWithManyAborts returns a sealed log of aborted transactions, and its size.
func logWithManyAborts(t *testing.T, w *world) (*Log, int64) {
	l := logWith(t, w.open(rewriting), 1, byKey)
	var batches []byte
	for i := range manyAborts {
		for j, b := range []kafkaproto.Batch{spec{pid: 7, txn: true, seq: int32(i), key: "k"}.batch(t), markerOf(kafkaproto.ControlAbort, 7, 0)} {
			b.SetBaseOffset(offset(2*i + j))
			batches = append(batches, b...)
		}
	}
	replicate(t, l, batches)
	write(t, l, w.clock.Now(), "key", "value")
	must(t, l.e.sealActive())
	return l, l.Size()
}

func TestMarkersAreReadOnce(t *testing.T) {
	t.Parallel()
	w, meter := meteredWorld(t)
	l, size := logWithManyAborts(t, w)
	if read := bytesRead(meter, func() { mustClean(t, l.e) }); read > 4*size {
		t.Errorf("compaction read %d bytes of a log with %d", read, size)
	}
	size = l.Size()
	size += size / 100 // the headers of the frames
	repairReads := func(when string, minBytes, maxBytes int64) {
		t.Helper()
		l = restarted(t, w, l)
		if read := bytesRead(meter, func() { l.RepairOnce() }); read < minBytes || read > maxBytes {
			t.Errorf("%s: the repair read %d bytes, want %d to %d", when, read, minBytes, maxBytes)
		}
		wantAborted(t, manyAborts)(when, l)
	}
	repairReads("compacted by this release", 0, 0)

	setIndexKey(t, l.e, indexkey.OfLog(nil, indexkey.Checked, l.id), nil)
	repairReads("compacted by an older release", size/2, size)
	repairReads("repaired", 0, 0)

	closeEngine(t, l.e)
	must(t, w.mem.RemoveAll(testDir+"/"+index.DirName))
	rebuild := bytesRead(meter, func() { l, _ = w.open(rewriting).Log(l.id) })
	if rebuild > 16<<20 {
		t.Errorf("the index rebuild read %d bytes for a log with %d", rebuild, size)
	}
	repairReads("rebuilt", 0, size)
	repairReads("rebuilt and repaired", 0, 0)
}

func setIndexKey(t *testing.T, e *Engine, key, value []byte) {
	t.Helper()
	must(t, e.seal.runJob(func() error { return ingestRaw(e.index, rawKey{key, value}) }))
}

// An older release keeps the record of checked files as it is, and writes new files.
func TestRepairOnceNoticesCompactionByOlderRelease(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	e := w.open(rewriting)
	l := logWith(t, e, 1, byKey)
	mustAppend(t, l, spec{pid: 7, txn: true})
	endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
	key := indexkey.OfLog(nil, indexkey.Checked, l.id)
	var record []byte
	for pass := range 3 { // removes the records, sets the delete horizon, empties the marker
		var err error
		record, err = rawIndex(e.index).Get(key)
		must(t, err)
		w.clock.Advance(time.Duration(pass) * time.Hour)
		write(t, l, w.clock.Now(), "key", "value")
		must(t, e.sealActive())
		mustClean(t, e)
	}
	if len(record) == 0 {
		t.Fatal("compaction has not recorded its files")
	}
	setIndexKey(t, e, key, record)
	setIndexKey(t, e, indexkey.OfOffset(nil, indexkey.Aborted, l.id, 1), stored.EncodeAborted(nil, &AbortedTxn{Producer: 7, Last: 1, LastStable: 2}))
	l = restarted(t, w, l)
	wantAborted(t, 1)("as the older release left it", l)
	l.RepairOnce()
	acrossRestarts(t, w, l, wantAborted(t, 0))
}

func TestCorruptMarkerKeepsTransactionAborted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	l := logWith(t, w.open(rewriting), 1, byKey)
	mustAppend(t, l, spec{pid: 7, txn: true})
	endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
	write(t, l, w.clock.Now(), "key", "value")
	must(t, l.e.sealActive())
	mustClean(t, l.e)
	read, err := l.Read(ReadRequest{From: 1, UpTo: 2, MaxBytes: 1 << 20})
	must(t, err)
	span := read.spans[0]
	flipBit(w, span.File.Name(), 8*(span.Pos+kafkaproto.BatchHeaderLen)-1) // the record count becomes 0
	read.Release()
	l.repairTransactions(true)
	wantAborted(t, 1)("after the repair", l)
}
