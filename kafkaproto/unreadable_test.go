package kafkaproto

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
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
	rawZstdFrame := func(windowLog byte, data []byte) []byte {
		return append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3, byte(len(data))<<3 | 1, byte(len(data) >> 5), 0}, data...)
	}
	head, tail := plain[:len(plain)/2], plain[len(plain)/2:]
	compress := func(codec Codec, data []byte) []byte {
		packed, err := Compress(codec, nil, data)
		if err != nil {
			t.Fatal(err)
		}
		return packed
	}
	records := func(keyLength int64, valueLength int, headers byte) (all []byte) {
		for i := range int64(good.NumRecords()) {
			body := binary.AppendVarint(binary.AppendVarint([]byte{0, 0}, i), keyLength)
			body = slices.Concat(binary.AppendVarint(body, int64(valueLength)), make([]byte, valueLength), []byte{2 * headers})
			all = append(binary.AppendVarint(all, int64(len(body))), body...)
		}
		return all
	}
	lz4, gzipped := compress(CodecLZ4, plain), compress(CodecGzip, plain)
	named := func(member []byte) []byte {
		return slices.Concat(member[:3], []byte{0x08}, member[4:10], bytes.Repeat([]byte("a"), 600), []byte{0}, member[10:])
	}
	zstdFrame := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0x20, byte(len(plain))}, rawZstdFrame(10, plain)[6:]...) // with its content size
	for name, c := range map[string]struct {
		codec     Codec
		payload   []byte
		malformed bool
	}{
		"padded gzip":               {CodecGzip, badbatch.Padded(5)[BatchHeaderLen:], false},
		"padded lz4":                {CodecLZ4, append(lz4, "padding"...), false},
		"two xerial streams":        {CodecSnappy, compressXerial(compressXerial(nil, head), tail), false},
		"large later window":        {CodecZstd, slices.Concat(rawZstdFrame(20, head), rawZstdFrame(26, tail)), false},
		"padded large record":       {CodecGzip, append(compress(CodecGzip, records(-1, 70_000, 0)), make([]byte, 16)...), false},
		"long gzip name":            {CodecGzip, named(gzipped), false},
		"long second gzip name":     {CodecGzip, append(compress(CodecGzip, head), named(compress(CodecGzip, tail))...), false},
		"second lz4 frame":          {CodecLZ4, slices.Concat(lz4, lz4), false},
		"partial second zstd frame": {CodecZstd, slices.Concat(zstdFrame, zstdFrame[:7]), false},
		"byte after a zstd frame":   {CodecZstd, slices.Concat(zstdFrame, zstdFrame[:1]), false},
		"key length -2":             {CodecGzip, compress(CodecGzip, records(-2, 1, 0)), false},
		"large with key length -2":  {CodecGzip, compress(CodecGzip, records(-2, 70_000, 0)), false},
		"missing header":            {CodecGzip, compress(CodecGzip, records(-2, 1, 1)), true},
		"extra lz4 records":         {CodecLZ4, compress(CodecLZ4, slices.Concat(plain, plain)), true},
		"partial zstd frame":        {CodecZstd, zstdFrame[:len(zstdFrame)-1], true},
		"missing zstd frame":        {CodecZstd, rawZstdFrame(20, head), true},
		"impossible snappy size":    {CodecSnappy, []byte{0xff, 0xff, 0xff, 0xff, 0x07}, true},
	} {
		b := slices.Concat(good[:BatchHeaderLen], c.payload)
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		b[22] = byte(c.codec)
		b.stampCRC()
		count, err := b.countReadable()
		failsAtOnce := name == "long gzip name" || strings.HasSuffix(name, "key length -2")
		if b.Malformed() != c.malformed || !c.malformed && (count == 0) != failsAtOnce {
			t.Errorf("%s: malformed is %v after %d records: %v", name, b.Malformed(), count, err)
		}
		if name != "two xerial streams" && b.Validate(ValidateOptions{Now: 5}) == nil {
			t.Errorf("%s passes validation", name)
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
