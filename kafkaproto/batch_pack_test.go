package kafkaproto

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/clickstream"
)

// randomPlainBatch mixes text, runs and random bytes, so that some blocks of a large batch do not compress.
func randomPlainBatch(t testing.TB, r *rand.Rand) Batch {
	events := clickstream.Events(20)
	var records []Record
	for range 1 + r.IntN(1<<r.IntN(7)) {
		value := events[r.IntN(len(events))]
		switch size := r.IntN(1 << r.IntN(18)); r.IntN(4) {
		case 0:
			value = bytes.Repeat([]byte{byte(size)}, size)
		case 1:
			value = make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(value)
		}
		records = append(records, Record{Key: value[:min(len(value), r.IntN(9))], Value: value})
	}
	return build(t, CodecNone, records...)
}

func valuesOf(t testing.TB, b Batch) (values []byte) {
	t.Helper()
	err := Records(b, func(r Record) error {
		values = append(values, r.Value...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return values
}

func TestUnpackingRestoresEveryBatch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		b := randomPlainBatch(t, r)
		packed := Pack(make([]byte, len(b)+1000), b)
		if packed == nil {
			t.Fatalf("batch %d of %d bytes was not packed", i, len(b))
		}
		if !packed.IsPacked() || packed.CheckCRC() != nil || packed.UnpackedLen() != len(b) || packed.ProducedCodec() != CodecNone {
			t.Fatalf("batch %d has the header %x", i, packed[:BatchHeaderLen+packedFrameHeaderLen])
		}
		if got := packed.AppendUnpacked([]byte("before")); !bytes.Equal(got, append([]byte("before"), b...)) {
			t.Fatalf("batch %d has changed", i)
		}
		if err := packed.Validate(ValidateOptions{BeforeMax: NoTimestampLimit, AfterMax: NoTimestampLimit}); err != nil || !bytes.Equal(valuesOf(t, packed), valuesOf(t, b)) {
			t.Fatalf("batch %d is not an LZ4 batch with the same records: %v", i, err)
		}
		for _, stored := range []Batch{packed, b} {
			got := make([]byte, len(b)+1)
			for view, at := NewUnpackedView(stored, bytes.NewReader(stored)), 0; at < len(b); {
				end := min(at+1+r.IntN(1<<r.IntN(18)), len(got))
				n, err := view.ReadAt(got[at:end], int64(at))
				if at += n; at != min(end, len(b)) || (err != nil) != (end > len(b)) {
					t.Fatalf("the view of batch %d returns %d bytes up to %d: %v", i, n, end, err)
				}
			}
			if !bytes.Equal(got[:len(b)], b) {
				t.Fatalf("the view of batch %d differs", i)
			}
		}
		limit := r.IntN(len(b))
		buf := bytes.Repeat([]byte{0xee}, len(b))
		if small := Pack(buf[:limit], b); len(small) > limit || bytes.Count(buf[limit:], []byte{0xee}) < len(b)-limit {
			t.Fatalf("batch %d exceeds its buffer of %d bytes", i, limit)
		} else if small != nil && !bytes.Equal(small.Unpacked(), b) {
			t.Fatalf("batch %d has changed in a buffer of %d bytes", i, limit)
		}
	}
}

func TestStampsAndCompactionCommuteWithPacking(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for i := range 100 {
		b := randomPlainBatch(t, r)
		packed := Pack(make([]byte, len(b)+1000), b)
		keep := make([]bool, b.NumRecords())
		for range 1 + r.IntN(len(keep)) {
			keep[r.IntN(len(keep))] = true
		}
		var results [2][]byte
		for j, each := range []Batch{b, packed} {
			each.SetBaseOffset(77)
			each.SetPartitionLeaderEpoch(5)
			if i%2 == 0 {
				each.StampLogAppendTime(1234)
			}
			filtered, err := each.AppendFiltered([]byte("before"), keep, []Timestamp{NoTimestamp, 99}[i%3%2])
			if err != nil {
				t.Fatal(err)
			}
			if stored := Batch(filtered[len("before"):]); stored.CheckCRC() != nil || (j == 1 && !stored.IsPacked() && len(stored) > 2*len(packed)+100) {
				t.Fatalf("batch %d is compacted from %d to %d bytes, with the header %x", i, len(each), len(stored), stored[:BatchHeaderLen])
			}
			results[j] = slices.Concat(each.Unpacked(), Batch(filtered[len("before"):]).Unpacked(), each.AppendEmptied(nil))
		}
		if !bytes.Equal(results[0], results[1]) {
			t.Fatalf("batch %d differs", i)
		}
	}
}

func TestOnlyABrokerMarksABatchAsPacked(t *testing.T) {
	b := build(t, CodecNone, Record{Value: bytes.Repeat([]byte("x"), 5000)})
	forged := Pack(make([]byte, len(b)), b)
	batches := slices.Concat(b, forged)
	ClearPackedMarks(batches)
	cleared := Batch(batches[len(b):])
	if !bytes.HasPrefix(batches, b) || cleared.IsPacked() || cleared.CheckCRC() != nil || cleared.ProducedCodec() != CodecLZ4 {
		t.Errorf("the header is %x", cleared[:BatchHeaderLen])
	}
}

// checkUnpack requires the stored batch, or one of the announced size with a valid CRC.
func checkUnpack(t *testing.T, frame []byte) (unpacked bool) {
	b := append(build(t, CodecNone, Record{})[:BatchHeaderLen:BatchHeaderLen], frame...)
	b[21] |= attrPacked
	b[22] |= byte(CodecLZ4)
	b.stampLength()
	got := b.Unpacked()
	if size := b.UnpackedLen(); size > max(len(b), min(MaxPackedBytes, BatchHeaderLen+maxLZ4Ratio*len(frame))) {
		t.Fatalf("%d bytes would take %d", len(b), size)
	}
	view := NewUnpackedView(b, bytes.NewReader(b))
	viewed := make([]byte, view.Len())
	if _, err := view.ReadAt(viewed, 0); err != nil || (!bytes.Equal(viewed, got) && !bytes.Equal(viewed, b)) {
		t.Fatalf("the view of %x is %x: %v", frame, viewed, err)
	}
	if bytes.Equal(got, b) {
		return false
	}
	if len(got) != b.UnpackedLen() || got.CheckCRC() != nil || got.Codec() != CodecNone {
		t.Fatalf("%x is unpacked to %x", frame, got)
	}
	return true
}

func samplePackedFrame(t testing.TB) []byte {
	b := build(t, CodecNone, Record{Value: slices.Concat(clickstream.Events(3)...)})
	return Pack(make([]byte, len(b)), b).RecordBytes()
}

func TestCorruptFrameIsUnpackedWithinItsSizeOrKept(t *testing.T) {
	frame, kept := samplePackedFrame(t), 0
	for bit := range 8 * len(frame) {
		changed := slices.Clone(frame)
		changed[bit/8] ^= 1 << (bit % 8)
		if !checkUnpack(t, changed) {
			kept++
		}
		if bit%8 == 0 && checkUnpack(t, frame[:bit/8]) {
			t.Fatalf("the first %d bytes were unpacked", bit/8)
		}
	}
	if kept == 0 || !checkUnpack(t, frame) {
		t.Errorf("%d corrupt frames were kept, or the intact one was", kept)
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(samplePackedFrame(f))
	f.Fuzz(func(t *testing.T, frame []byte) { checkUnpack(t, frame) })
}

// BenchmarkPack cycles through many batches of 16 KB, like BenchmarkValidateJSON.
func BenchmarkPack(b *testing.B) {
	var plain, packed []Batch
	for events := range slices.Chunk(clickstream.Events(64*32), 32) {
		var records []Record
		for _, event := range events {
			records = append(records, Record{Value: event})
		}
		batch := build(b, CodecNone, records...)
		plain = append(plain, batch)
		packed = append(packed, Pack(make([]byte, len(batch)), batch))
	}
	buf := make([]byte, 64<<10)
	for name, run := range map[string]func(i int){
		"pack":   func(i int) { Pack(buf, plain[i]) },
		"unpack": func(i int) { packed[i].AppendUnpacked(buf[:0]) },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(plain[0])))
			for i := 0; b.Loop(); i++ {
				run(i % len(plain))
			}
			b.ReportMetric(float64(len(plain[0]))/float64(len(packed[0])), "ratio")
		})
	}
}
