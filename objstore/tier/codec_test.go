package tier

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

var testLog = kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1, 2, 3}, Partition: 7}

// testBatch returns a batch at offset first, with one record of the given size.
func testBatch(t testing.TB, first kafkaproto.Offset, time kafkaproto.Timestamp, size int) kafkaproto.Batch {
	t.Helper()
	bb := kafkaproto.NewBuilder()
	bb.Append(kafkaproto.Record{Timestamp: time, Value: bytes.Repeat([]byte{byte(first)}, size)})
	b, err := bb.Batch()
	if err != nil {
		t.Fatal(err)
	}
	b.SetBaseOffset(first)
	return b
}

// testObject returns a complete object with n batches, and its manifest entry.
func testObject(t testing.TB, n, size int) ([]byte, Object) {
	t.Helper()
	b := NewBuilder(Header{Log: testLog, First: 100, Next: 100 + kafkaproto.Offset(n), Incarnation: Incarnation{9}, Epoch: 3})
	var batches []byte
	for i := range n {
		batch := testBatch(t, kafkaproto.Offset(100+i), kafkaproto.Timestamp(1000+i), size)
		if err := b.Add(batch); err != nil {
			t.Fatal(err)
		}
		batches = append(batches, batch...)
	}
	header, footer, o, err := b.Finish([]EpochStart{{1, 0}, {3, 150}}, []Aborted{{5, 90, 110, 90}}, []Producer{{ID: 5, LastSequence: 8, TxnStart: -1}, {ID: 6, Epoch: 2, LastOffset: 120, OffsetDelta: 3}})
	if err != nil {
		t.Fatal(err)
	}
	o.Name = Name{First: 100, Epoch: 3, Random: 4}
	return append(append(header, batches...), footer...), o
}

func TestFooterLocatesRecords(t *testing.T) {
	object, o := testObject(t, 300, 10_000)
	if int(o.Size) != len(object) || o.Next != 400 || o.Latest != 1299 {
		t.Errorf("%+v of an object with %d bytes", o, len(object))
	}
	h, err := DecodeHeader(object)
	if err != nil || h.Log != testLog || h.First != 100 || h.Next != 400 || h.Epoch != 3 || h.Incarnation != (Incarnation{9}) {
		t.Errorf("%+v, %v", h, err)
	}
	size, err := FooterSize(object)
	if err != nil || size != int(o.Footer) {
		t.Fatalf("a footer of %d bytes, %v", size, err)
	}
	f, err := DecodeFooter(object[len(object)-size:])
	if err != nil {
		t.Fatal(err)
	}
	positionOfTime := func(t kafkaproto.Timestamp) (uint32, bool) {
		for at := range f.PartsOfTime(t, 100, 400) {
			return at, true
		}
		return 0, false
	}
	for offset := kafkaproto.Offset(100); offset < 400; offset++ {
		at := f.Position(offset)
		b := kafkaproto.Batch(object[at:])
		steps := 0
		for ; b.LastOffset() < offset; steps++ {
			b = b[12+b.Length():]
		}
		if b.BaseOffset() != offset || steps > 7 {
			t.Fatalf("offset %d is %d batches behind position %d", offset, steps, at)
		}
		at, ok := positionOfTime(kafkaproto.Timestamp(900 + offset))
		if first := kafkaproto.Batch(object[at:]).BaseOffset(); !ok || first > offset || first < offset-7 {
			t.Fatalf("time %d is looked for from offset %d on", 900+offset, first)
		}
	}
	if _, ok := positionOfTime(1300); ok {
		t.Error("there is no time 1300")
	}
	for from := uint32(0); from < f.End; from += ChunkSize {
		part := object[from:min(f.End, from+ChunkSize)]
		if err := f.Check(from, part); err != nil {
			t.Fatal(err)
		}
		part[len(part)/2] ^= 1
		if err := f.Check(from, part); !errors.Is(err, ErrCorrupt) {
			t.Errorf("a flipped bit behind %d: %v", from, err)
		}
	}
	if err := f.Check(0, object[:100]); err == nil || errors.Is(err, ErrCorrupt) {
		t.Errorf("a part of a chunk: %v", err)
	}
}

func TestBuilderRejectsBatchesOutsideItsRange(t *testing.T) {
	b := NewBuilder(Header{First: 10, Next: 20})
	for _, step := range []struct {
		offset kafkaproto.Offset
		ok     bool
	}{{9, false}, {20, false}, {12, true}, {12, false}, {11, false}, {19, true}} {
		if err := b.Add(testBatch(t, step.offset, 0, 1)); (err == nil) != step.ok {
			t.Errorf("offset %d: %v", step.offset, err)
		}
	}
	if _, _, _, err := NewBuilder(Header{First: 10, Next: 20}).Finish(nil, nil, nil); err == nil {
		t.Error("an object without batches was finished")
	}
	if _, _, _, err := b.Finish(nil, nil, make([]Producer, LongestFooter/producerSize)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("too many producers: %v", err)
	}
}

func testManifest() *Manifest {
	object := func(first, next kafkaproto.Offset) Object {
		return Object{Name: Name{First: first, Epoch: 2, Random: uint64(first)}, Next: next, Size: 1000, Footer: 100, Latest: kafkaproto.Timestamp(first)}
	}
	return &Manifest{
		Log: testLog, Incarnation: Incarnation{1}, Epoch: 4, Counter: 77, Start: 5,
		Old:     []Object{object(0, 10)},
		Pages:   []PageRef{{Name: Name{First: 10, Epoch: 3, Random: 1, Page: true}, Next: 50, Size: 300, Objects: 2, Bytes: 2000, Latest: 30, Oldest: 10, Head: 1000}},
		Objects: []Object{object(50, 60), object(70, 80)},
		Epochs:  []EpochStart{{1, 0}, {4, 55}},
		Dropped: []Dropped{{object(0, 4), 9}, {Object{Name: Name{First: 4, Page: true}, Next: 5, Size: 1}, 10}},
	}
}

func TestFormatsRoundTrip(t *testing.T) {
	m := testManifest()
	if got, err := DecodeManifest(m.Encode()); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%+v, %v; want %+v", got, err, m)
	}
	p := &Page{Log: testLog, Objects: []Object{{Name: Name{First: 10}, Next: 20, Size: 2, Footer: 1}, {Name: Name{First: 30}, Next: 50, Size: 2, Footer: 1}}}
	if got, err := DecodePage(p.Encode(), &m.Pages[0]); err != nil || !reflect.DeepEqual(got, p) {
		t.Errorf("%+v, %v; want %+v", got, err, p)
	}
	if _, err := DecodePage(p.Encode(), &PageRef{Name: Name{First: 10}, Next: 51, Objects: 2}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a page that another manifest names: %v", err)
	}
	for _, n := range []Name{{First: 0, Epoch: 0}, {First: 1 << 62, Epoch: 1<<31 - 1, Random: 1<<64 - 1, Page: true}} {
		if got, ok := ParseName(n.String()); !ok || got != n {
			t.Errorf("%+v, want %+v", got, n)
		}
	}
	for _, s := range []string{"", "manifest", "1-2-3", "00000000000000000001-2-0000000000000003x", "00000000000000000001-02-0000000000000003"} {
		if n, ok := ParseName(s); ok {
			t.Errorf("%q is %+v", s, n)
		}
	}
}

// Each format is rejected if any byte differs, if it is truncated at any point, or if its version is higher.
func TestCorruptionAndNewerVersionsAreRejected(t *testing.T) {
	object, o := testObject(t, 3, 10)
	m := testManifest()
	for name, c := range map[string]struct {
		data   []byte
		decode func([]byte) error
	}{
		"header":   {object[:HeaderSize], func(b []byte) error { _, err := DecodeHeader(b); return err }},
		"footer":   {object[len(object)-int(o.Footer):], func(b []byte) error { _, err := DecodeFooter(b); return err }},
		"manifest": {m.Encode(), func(b []byte) error { _, err := DecodeManifest(b); return err }},
	} {
		if err := c.decode(c.data); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for i := range c.data {
			if c.decode(c.data[:i]) == nil {
				t.Errorf("%s: %d of %d bytes were taken", name, i, len(c.data))
			}
			b := bytes.Clone(c.data)
			b[i] ^= 0x10
			if err := c.decode(b); !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrNewer) {
				t.Errorf("%s: byte %d was changed: %v", name, i, err)
			}
		}
		b := bytes.Clone(c.data)
		b[9] = 2
		if err := c.decode(b); !errors.Is(err, ErrNewer) {
			t.Errorf("%s of version 2: %v", name, err)
		}
	}
	if _, err := DecodePage(make([]byte, LongestManifest+1), &PageRef{}); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a page that is too long: %v", err)
	}
}

// sealed appends a valid checksum to fuzzed bytes, so that the fuzzer reaches the code after the checksum test.
func sealed(b []byte) []byte { w := writer{bytes.Clone(b)}; w.checksum(); return w.b }

// FuzzFooter checks that an accepted footer can be used without a panic, and encodes to the same bytes.
func FuzzFooter(f *testing.F) {
	object, o := testObject(f, 20, 20_000)
	footer := object[len(object)-int(o.Footer):]
	f.Add(footer[:len(footer)-4])
	r := rand.New(rand.NewPCG(1, 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		b := sealed(data)
		got, err := DecodeFooter(b)
		if err != nil {
			return
		}
		if again, err := got.Encode(); err != nil || !bytes.Equal(again, b) {
			t.Fatalf("%x was read, and written as %x: %v", b, again, err)
		}
		for range 10 {
			if at := got.Position(kafkaproto.Offset(r.Int64())); at < HeaderSize || at >= got.End {
				t.Fatalf("position %d", at)
			}
			for at, end := range got.PartsOfTime(kafkaproto.Timestamp(r.Int64()), 0, got.Next) {
				if at >= end || end > got.End {
					t.Fatalf("a part from %d to %d", at, end)
				}
			}
		}
		_ = got.Check(0, make([]byte, min(got.End, ChunkSize)))
	})
}

// FuzzManifest checks the same for manifests.
func FuzzManifest(f *testing.F) {
	m := testManifest().Encode()
	f.Add(m[:len(m)-4])
	m = (&Manifest{}).Encode()
	f.Add(m[:len(m)-4])
	f.Fuzz(func(t *testing.T, data []byte) {
		b := sealed(data)
		got, err := DecodeManifest(b)
		if err != nil {
			return
		}
		again, err := DecodeManifest(got.Encode())
		if err != nil || !reflect.DeepEqual(again, got) {
			t.Fatalf("%+v was read, and %+v after it was written: %v", got, again, err)
		}
		got.Find(got.Start)
		got.FindTime(0, got.Start)
		got.Agrees(Local{End: got.Next(), Epochs: got.Epochs})
		got.expired(1000, Retention{Time: 0, Bytes: 0}, 0)
		got.truncate(got.Start, 0)
		got.trim(0)
	})
}

// The manifest records an object's sizes, so a replacement must have the same ones, however the producers have changed.
func TestReplacementHasSizesOfLostObject(t *testing.T) {
	object, lost := testObject(t, 30, 1000)
	batches := object[HeaderSize : lost.Size-lost.Footer]
	again := func(batches []byte, producers int) ([]byte, error) {
		b := NewBuilder(Header{Log: testLog, First: 100, Next: 130, Incarnation: Incarnation{9}, Epoch: 3})
		for len(batches) > 0 {
			batch, rest, _ := kafkaproto.NextBatch(batches)
			if err := b.Add(batch); err != nil {
				t.Fatal(err)
			}
			batches = rest
		}
		_, footer, err := b.FinishAs(&lost, []EpochStart{{3, 100}}, nil, make([]Producer, producers))
		return footer, err
	}
	for producers := range 5 {
		footer, err := again(batches, producers)
		if err != nil || len(footer) != int(lost.Footer) {
			t.Fatalf("%d producers: a footer of %d bytes, %v", producers, len(footer), err)
		}
		f, err := DecodeFooter(footer)
		if err != nil || len(f.Producers) != min(producers, 2) || f.Check(0, object[:f.End]) != nil {
			t.Errorf("%d producers: %+v, %v", producers, f, err)
		}
	}
	_, fewer, _ := kafkaproto.NextBatch(batches)
	if _, err := again(fewer, 0); err == nil {
		t.Error("an object without the first batch takes the place of the lost one")
	}
}
