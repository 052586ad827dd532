package kafkaproto

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// readApart reads a frame of size bytes from stream, and tells how much of the stream is left.
func readApart(version int16, least int, stream []byte, size int) (rest []byte, taken map[int][]byte, left int, err error) {
	from := bytes.NewReader(stream)
	in, taken := bufio.NewReaderSize(from, 16), map[int][]byte{}
	rest, err = FetchApart{Version: version, Least: least, Take: func(nth, n int) error {
		taken[nth] = make([]byte, n)
		_, err := io.ReadFull(in, taken[nth])
		return err
	}}.Read(nil, in, size)
	return rest, taken, in.Buffered() + from.Len(), err
}

func TestAFetchThatWasReadApartCanBePutTogether(t *testing.T) {
	for seed := range uint64(3000) {
		r, version := rand.New(rand.NewPCG(seed, 0)), int16(seed%19)
		frame, least := kmsgFrame(version, 77, randomFetchResponse(r))[4:], r.IntN(300)
		rest, taken, left, err := readApart(version, least, append(frame, "next"...), len(frame))
		if err != nil || left != len("next") {
			t.Fatalf("seed %d: %v, %d bytes are left", seed, err, left)
		}
		header, resp, nth := AppendResponseHeader(nil, keyFetch, version, 77), &kmsg.FetchResponse{Version: version}, 0
		if err := resp.ReadFrom(bytes.TrimPrefix(rest, header)); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, topic := range resp.Topics {
			for i := range topic.Partitions {
				p := &topic.Partitions[i]
				if n := len(p.RecordBatches); n > 0 && n >= least || taken[nth] != nil && len(taken[nth]) < least {
					t.Fatalf("seed %d: from %d bytes on, %d were left and %d taken", seed, least, n, len(taken[nth]))
				}
				p.RecordBatches = append(p.RecordBatches[:len(p.RecordBatches):len(p.RecordBatches)], taken[nth]...)
				nth++
			}
		}
		if got := resp.AppendTo(header); !bytes.Equal(got, frame) {
			t.Fatalf("seed %d:\n%x\nwant\n%x", seed, got, frame)
		}
		if _, _, _, err := readApart(version, least, frame[:r.IntN(len(frame))], len(frame)); err == nil {
			t.Fatalf("seed %d: no error for a stream that ends early", seed)
		}
	}
}

func FuzzFetchApartStaysWithinItsFrame(f *testing.F) {
	for seed := range uint64(190) {
		r, version := rand.New(rand.NewPCG(seed, 1)), uint8(seed%19)
		frame := kmsgFrame(int16(version), 77, randomFetchResponse(r))[4:]
		frame[r.IntN(len(frame))] = byte(r.Uint32())
		f.Add(version, frame[:len(frame)-r.IntN(2)*r.IntN(len(frame))])
	}
	f.Fuzz(func(t *testing.T, version uint8, frame []byte) {
		const next = 100
		rest, _, left, err := readApart(int16(version%19), 50, append(bytes.Clone(frame), make([]byte, next)...), len(frame))
		if left < next || err == nil && left != next || len(rest) > len(frame) {
			t.Fatalf("of %d bytes %d were kept, and %d are left: %v", len(frame), len(rest), left, err)
		}
	})
}
