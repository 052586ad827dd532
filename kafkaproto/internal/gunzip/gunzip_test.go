package gunzip

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/clickstream"
)

func compress(data []byte, level int) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, level)
	w.Write(data)
	w.Close()
	return b.Bytes()
}

func decode(src []byte) ([]byte, bool) {
	size, ok := Size(src, 1<<20)
	if !ok {
		return nil, false
	}
	dst := make([]byte, size+Slack)
	return dst[:size], Decode(dst, src)
}

func TestRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var skewed, periodic []byte // for long codewords; for overlapping matches of every length
	for range 50_000 {
		skewed = append(skewed, byte(r.ExpFloat64()*12))
	}
	for n := range 300 {
		periodic = append(periodic, bytes.Repeat(skewed[50*n:][:1+n%40], 350)[:n+40]...)
	}
	for i, data := range [][]byte{nil, []byte("abcabcabcabc"), skewed, periodic, slices.Concat(clickstream.Events(400)...)} {
		for _, level := range []int{gzip.NoCompression, gzip.DefaultCompression, gzip.BestCompression} {
			if got, ok := decode(compress(data, level)); !ok || !bytes.Equal(got, data) {
				t.Errorf("input %d at level %d: accepted %v, equal %v", i, level, ok, bytes.Equal(got, data))
			}
		}
	}
}

func TestDeclinesInvalidFraming(t *testing.T) {
	src := compress(clickstream.Events(1)[0], gzip.DefaultCompression)
	trailer := src[len(src)-trailerLen:]
	inputs := [][]byte{slices.Concat(src, src), slices.Concat(src, trailer)}
	for n := range len(src) - trailerLen {
		inputs = append(inputs, src[:n], slices.Concat(src[:n], trailer))
	}
	for _, at := range []int{0, 1, 2, 3, len(src) - 8, len(src) - 4} {
		changed := slices.Clone(src)
		changed[at]++
		inputs = append(inputs, changed)
	}
	for _, input := range inputs {
		if _, ok := decode(input); ok {
			t.Errorf("accepted %x", input)
		}
	}
}

// agreesWithFlate compares the decoders on bare blocks, where no checksum hides a difference. It returns whether the blocks were accepted.
func agreesWithFlate(t *testing.T, blocks []byte) bool {
	d := decoder{src: slices.Concat(blocks, make([]byte, trailerLen)), dst: make([]byte, 4096)}
	if !d.blocks() || d.bit > 8*uint(len(blocks)) {
		return false
	}
	if want, err := io.ReadAll(flate.NewReader(bytes.NewReader(blocks))); err != nil || !bytes.Equal(d.dst[:d.out], want) {
		t.Fatalf("%x: got %q, want %q, %v", blocks, d.dst[:d.out], want, err)
	}
	return true
}

func sampleBlocks() (samples [][]byte) {
	for _, data := range [][]byte{[]byte("abcabcabcabc"), slices.Concat(clickstream.Events(2)...)} {
		src := compress(data, gzip.DefaultCompression)
		samples = append(samples, src[headerLen:len(src)-trailerLen])
	}
	return samples
}

func TestEveryBitFlipAgreesWithFlate(t *testing.T) {
	accepted := 0
	for _, blocks := range sampleBlocks() {
		for bit := range 8 * len(blocks) {
			changed := slices.Clone(blocks)
			changed[bit/8] ^= 1 << (bit % 8)
			if agreesWithFlate(t, changed) {
				accepted++
			}
		}
	}
	if accepted < 1000 {
		t.Errorf("only %d inputs were compared", accepted)
	}
}

// Declining a valid block would go unnoticed, because the general decoder takes over.
func TestRandomMatchesRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for i := range 200 {
		var data []byte
		for size := 1000 + r.IntN(4000); len(data) < size; {
			for range 1 + r.IntN(8) {
				data = append(data, byte(r.ExpFloat64()*12))
			}
			distance := 1 + r.IntN(min(len(data), 1<<r.IntN(13)))
			for range 3 + r.IntN(1<<r.IntN(9)) {
				data = append(data, data[len(data)-distance])
			}
		}
		if got, ok := decode(compress(data, gzip.BestCompression)); !ok || !bytes.Equal(got, data) {
			t.Errorf("input %d: accepted %v, equal %v", i, ok, bytes.Equal(got, data))
		}
	}
}

func FuzzAgreesWithFlate(f *testing.F) {
	for _, blocks := range sampleBlocks() {
		f.Add(blocks)
	}
	f.Fuzz(func(t *testing.T, blocks []byte) { agreesWithFlate(t, blocks) })
}
