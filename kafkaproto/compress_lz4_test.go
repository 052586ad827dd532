package kafkaproto

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pierrec/lz4/v4"

	"github.com/streambus/streambus/internal/testing/clickstream"
)

// agreesWithLZ4Reader compares lz4BlockReader with the library's frame reader. It returns whether the former applies to the frame, and
// whether it accepts it.
func agreesWithLZ4Reader(t *testing.T, frame []byte) (plain, valid bool) {
	t.Helper()
	blocks, plain := plainLZ4Blocks(frame)
	if !plain {
		return false, false
	}
	library := newLZ4Reader(frame)
	defer library.Close()
	want, wantErr := io.ReadAll(library)
	for _, size := range []int{1000, lz4BlockLen, 2 * lz4BlockLen} {
		r := &lz4BlockReader{src: blocks}
		var got bytes.Buffer
		_, err := io.CopyBuffer(struct{ io.Writer }{&got}, r, make([]byte, size))
		r.Close()
		if (err == nil) != (wantErr == nil) || !bytes.Equal(got.Bytes(), want) {
			t.Fatalf("reads of %d bytes from %.100x: got %d bytes, %v; want %d bytes, %v", size, frame, got.Len(), err, len(want), wantErr)
		}
	}
	return true, wantErr == nil
}

func lz4Block(t testing.TB, data []byte) []byte {
	block := make([]byte, lz4.CompressBlockBound(len(data)))
	n, err := lz4.CompressBlock(data, block, nil)
	if err != nil {
		t.Fatal(err)
	}
	return block[:n]
}

func plainLZ4Frame(blocks ...[]byte) []byte {
	frame := slices.Clone(plainLZ4Header)
	for _, block := range blocks {
		frame = append(binary.LittleEndian.AppendUint32(frame, uint32(len(block))), block...)
	}
	return append(frame, 0, 0, 0, 0)
}

func TestLZ4BlockReaderFraming(t *testing.T) {
	events := slices.Concat(clickstream.Events(400)...)
	own, err := Compress(CodecLZ4, nil, events)
	if err != nil {
		t.Fatal(err)
	}
	small, empty := lz4Block(t, events[:2000]), []byte{0}
	for name, c := range map[string]struct {
		frame        []byte
		plain, valid bool
	}{
		"several blocks":          {own, true, true},
		"no block":                {plainLZ4Frame(), true, true},
		"many empty blocks":       {plainLZ4Frame(append(slices.Repeat([][]byte{empty}, 2*maxIdleReads), small)...), true, true},
		"largest block":           {plainLZ4Frame(lz4Block(t, events[:lz4BlockLen])), true, true},
		"oversized block":         {plainLZ4Frame(lz4Block(t, events[:lz4BlockLen+1])), true, false},
		"match in an earlier one": {plainLZ4Frame(small, []byte{0x00, 1, 0, 0x50, 1, 2, 3, 4, 5}), true, false},
		"oversized input":         {plainLZ4Frame(make([]byte, lz4BlockLen+1)), false, false},
		"no end mark":             {own[:len(own)-4], false, false},
		"trailing byte":           {slices.Concat(own, []byte{0}), false, false},
		"two frames":              {slices.Concat(own, own), false, false},
	} {
		if plain, valid := agreesWithLZ4Reader(t, c.frame); plain != c.plain || valid != c.valid {
			t.Errorf("%s: plain %v, valid %v", name, plain, valid)
		}
	}
}

func TestLZ4BlockReaderAgreesOnCorruptFrames(t *testing.T) {
	events := clickstream.Events(4)
	frame := plainLZ4Frame(lz4Block(t, slices.Concat(events[:2]...)), lz4Block(t, slices.Concat(events[2:]...)))
	r := rand.New(rand.NewPCG(1, 2))
	outcomes := map[bool]int{}
	for at := range frame {
		changed := slices.Clone(frame)
		changed[at] ^= byte(1 + r.IntN(255))
		if plain, valid := agreesWithLZ4Reader(t, changed); plain {
			outcomes[valid]++
		}
		if plain, _ := agreesWithLZ4Reader(t, frame[:at]); plain {
			t.Errorf("a frame truncated to %d bytes is plain", at)
		}
	}
	if outcomes[true] < 50 || outcomes[false] < 50 {
		t.Errorf("too few inputs were compared: %v", outcomes)
	}
}
