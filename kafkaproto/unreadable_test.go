package kafkaproto

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/badbatch"
)

func TestUnreadableBatchesYieldOnlyCorrectOffsetsAndAnError(t *testing.T) {
	good := Batch(badbatch.Good(5))
	if err := good.Validate(ValidateOptions{Now: 5}); err != nil || good.Unreadable() {
		t.Fatal("the good batch is not:", err)
	}
	converted, _ := DownConvert(good, 1)
	all := badbatch.Unreadable(5)
	all["bomb"] = badbatch.Bomb(5)
	for name, data := range all {
		b := Batch(data)
		if !b.HasPlausibleHeader(ValidateOptions{Now: 5}) || !b.Unreadable() {
			t.Errorf("%s: not a plausible, unreadable batch", name)
		}
		if b.Malformed() != (name != "bomb") {
			t.Errorf("%s: malformed is %v", name, b.Malformed())
		}
		next := Offset(0)
		err := Records(b, func(r Record) error {
			if r.Offset != next || next >= badbatch.Offsets {
				t.Errorf("%s: record %d has offset %d", name, next, r.Offset)
			}
			next++
			return nil
		})
		_, filterErr := b.AppendFiltered(nil, []bool{true}, NoTimestamp)
		_, convertErr := DownConvert(b, 1)
		for _, err := range []error{err, filterErr, convertErr} {
			if !errors.Is(err, ErrInvalidRecord) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if got, err := DownConvert(slices.Concat(good, b, good), 1); err != nil || !slices.Equal(got, converted) {
			t.Errorf("%s: the message set does not end before it: %v", name, err)
		}
		if b[len(b)-1] ^= 1; b.Unreadable() {
			t.Errorf("%s: corruption counts as unreadable", name)
		}
	}
}

func TestBatchesThatKafkaStoresAreNotMalformed(t *testing.T) {
	good := Batch(badbatch.Good(5))
	plain, err := Decompress(CodecGzip, nil, good.RecordBytes(), MaxDecompressed)
	if err != nil {
		t.Fatal(err)
	}
	lz4, err := Compress(CodecLZ4, nil, plain)
	if err != nil {
		t.Fatal(err)
	}
	rawZstdFrame := func(windowLog byte, data []byte) []byte {
		return append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3, byte(len(data))<<3 | 1, 0, 0}, data...)
	}
	head, tail := plain[:len(plain)/2], plain[len(plain)/2:]
	for name, c := range map[string]struct {
		codec     Codec
		payload   []byte
		malformed bool
	}{
		"padded gzip":            {CodecGzip, badbatch.Padded(5)[BatchHeaderLen:], false},
		"padded lz4":             {CodecLZ4, append(lz4, "padding"...), false},
		"two xerial streams":     {CodecSnappy, compressXerial(compressXerial(nil, head), tail), false},
		"large later window":     {CodecZstd, slices.Concat(rawZstdFrame(20, head), rawZstdFrame(26, tail)), false},
		"missing zstd frame":     {CodecZstd, rawZstdFrame(20, head), true},
		"impossible snappy size": {CodecSnappy, []byte{0xff, 0xff, 0xff, 0xff, 0x07}, true},
	} {
		b := slices.Concat(good[:BatchHeaderLen], c.payload)
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		b[22] = byte(c.codec)
		b.stampCRC()
		if records, err := b.countReadable(); b.Malformed() != c.malformed || records == 0 && !c.malformed {
			t.Errorf("%s: malformed is %v after %d records: %v", name, b.Malformed(), records, err)
		}
	}
}

func TestImplausibleHeaders(t *testing.T) {
	const now = 10_000
	count := func(b Batch, n, lastDelta uint32) {
		binary.BigEndian.PutUint32(b[57:], n)
		binary.BigEndian.PutUint32(b[23:], lastDelta)
	}
	for name, spoil := range map[string]func(Batch, *ValidateOptions){
		"too large":             func(_ Batch, o *ValidateOptions) { o.MaxBytes = 70 },
		"count against delta":   func(b Batch, _ *ValidateOptions) { count(b, 3, 3) },
		"more records than fit": func(b Batch, _ *ValidateOptions) { count(b, 1<<30, 1<<30-1) },
		"unknown codec":         func(b Batch, _ *ValidateOptions) { b[22] |= 6 },
		"control":               func(b Batch, _ *ValidateOptions) { b[22] |= attrControl },
		"delete horizon":        func(b Batch, _ *ValidateOptions) { b[22] |= attrDeleteHorizon },
		"log append time":       func(b Batch, _ *ValidateOptions) { b[22] |= attrLogAppendTime },
		"base offset":           func(b Batch, _ *ValidateOptions) { b.SetBaseOffset(1) },
		"no max timestamp":      func(b Batch, _ *ValidateOptions) { b.setMaxTimestamp(NoTimestamp) },
		"max below the first":   func(b Batch, _ *ValidateOptions) { b.setMaxTimestamp(now - 1) },
		"too new":               func(b Batch, _ *ValidateOptions) { b.setMaxTimestamp(now + 101) },
		"too old":               func(b Batch, o *ValidateOptions) { o.Now += 101; b.setMaxTimestamp(o.Now) },
	} {
		b, opts := Batch(badbatch.Good(now)), ValidateOptions{Now: now, BeforeMax: 100, AfterMax: 100}
		if !b.HasPlausibleHeader(opts) {
			t.Fatal("the good header is implausible")
		}
		if spoil(b, &opts); b.HasPlausibleHeader(opts) {
			t.Errorf("%s is plausible", name)
		}
	}
}
