package kafkaproto

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/pierrec/lz4/v4"
)

// withLZ4Header replaces the header of a plain frame.
func withLZ4Header(frame []byte, descriptor ...byte) []byte {
	return fixLZ4Header(slices.Concat(frame[:4], descriptor, frame[6:]))
}

func libraryLZ4Frame(t *testing.T, data []byte, options ...lz4.Option) []byte {
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	if err := w.Apply(options...); err != nil {
		t.Fatal(err)
	}
	_, err := w.Write(data)
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return frame.Bytes()
}

// Kafka's decoder fails on each of these frames, and so would Java's consumers.
func TestLZ4ThatKafkaCannotReadIsRejectedButStaysReadable(t *testing.T) {
	value := make([]byte, 20)
	records := build(t, CodecNone, Record{Value: value}).RecordBytes() // ends with 21 zeros
	literals := func(data []byte) []byte { return slices.Concat([]byte{byte(len(data) << 4)}, data) }
	// zeros is a block with the records up to their first zero of those, and then a match of n more.
	zeros := func(n int) []byte {
		block := append(literals(records[:len(records)-20]), 1, 0)
		block[0] |= byte(min(n-4, 15))
		if n >= 19 {
			block = append(block, byte(n-19))
		}
		return block
	}
	valid := plainLZ4Frame(append(zeros(15), literals(value[:5])...))
	endsInMatch := plainLZ4Frame(zeros(20))
	for name, c := range map[string]struct {
		frame []byte
		want  error
	}{
		"five literals":          {valid, nil},
		"short last block":       {plainLZ4Frame(append(zeros(13), literals(value[:5])...), literals(value[:2])), nil},
		"match at the end":       {endsInMatch, errLZ4BlockEnd},
		"match in a large block": {withLZ4Header(endsInMatch, 0x60, 0x70), errLZ4BlockEnd},
		"match in a first block": {plainLZ4Frame(zeros(15), literals(value[:5])), errLZ4BlockEnd},
		"four literals":          {plainLZ4Frame(append(zeros(16), literals(value[:4])...)), errLZ4BlockEnd},
		"linked blocks":          {withLZ4Header(valid, 0x40, 0x40), errLZ4Header},
		"legacy frame":           {libraryLZ4Frame(t, records, lz4.LegacyOption(true)), errLZ4Header},
		"skippable frame":        {slices.Concat([]byte{0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0}, valid), errLZ4Header},
		"two frames":             {slices.Concat(plainLZ4Frame(literals(records[:3])), libraryLZ4Frame(t, records[3:])), errLZ4Trailing},
	} {
		t.Run(name, func(t *testing.T) {
			b := rawBatch(CodecLZ4, c.frame)
			err := b.Validate(ValidateOptions{BeforeMax: NoTimestampLimit, AfterMax: NoTimestampLimit})
			if !errors.Is(err, c.want) || err != nil && Code(err) != ErrInvalidRecord.Num {
				t.Errorf("validation: got %v, want %v", err, c.want)
			}
			if got := copied(t, b); len(got) != 1 || !bytes.Equal(got[0].Value, value) {
				t.Errorf("the stored batch has %d records, or another value", len(got))
			}
		})
	}
}

func TestStrictLZ4AcceptsEveryFrameOptionOfKafka(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{0, 1, 4, 5, 13, 100, lz4BlockLen, lz4BlockLen + 1, lz4BlockLen + 100} {
		for _, symbols := range []int{1, 3, 256} {
			data := make([]byte, size)
			for i := range data {
				data[i] = byte(r.IntN(symbols))
			}
			for i, options := range [][]lz4.Option{
				{lz4.BlockSizeOption(lz4.Block4Mb)},
				{lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)},
				{lz4.BlockSizeOption(lz4.Block64Kb), lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(size))},
			} {
				w := workspace{strict: true}
				reader, err := openLZ4(libraryLZ4Frame(t, data, options...), &w)
				var got []byte
				if err == nil {
					got, err = io.ReadAll(iotest.OneByteReader(reader))
					reader.Close()
				}
				w.release()
				if err != nil || !bytes.Equal(got, data) {
					t.Errorf("%d bytes of %d symbols, options %d: got %d bytes, %v", size, symbols, i, len(got), err)
				}
			}
		}
	}
}

func TestLZ4FrameCannotReferToAnEarlierBatch(t *testing.T) {
	first := plainLZ4Frame(lz4Block(t, []byte("records of another topic")))
	linked := withLZ4Header(first, 0x40, 0x40)
	// Its match begins 16 bytes before the block.
	reaching := withLZ4Header(plainLZ4Frame([]byte{0x0c, 16, 0, 0x50, 1, 2, 3, 4, 5}), 0x60, 0x50)
	for _, earlier := range [][]byte{linked, slices.Concat(first, linked)} {
		for range 10 { // a pool may drop a reader
			if _, err := Decompress(CodecLZ4, nil, earlier, 100); err != nil {
				t.Fatal(err)
			}
			if got, err := Decompress(CodecLZ4, nil, reaching, 100); err == nil {
				t.Fatalf("got %q, want an error", got)
			}
		}
	}
}
