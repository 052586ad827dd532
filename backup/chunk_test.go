package backup

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/streambus/streambus/kafkaproto"
)

func testKey(t *testing.T, secret string) *Key {
	t.Helper()
	name := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(name, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	k, err := ReadKey(name)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// TestAChunkComesBack writes random chunks and reads them again, sealed and not.
func TestAChunkComesBack(t *testing.T) {
	if pieceSize != 85 {
		t.Errorf("a piece has %d bytes; the format's page says 85", pieceSize)
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var k *Key
		if seed%2 == 1 {
			k = testKey(t, "a secret of some length")
		}
		b := builder{data: make([]byte, r.IntN(1000))}
		for i := range b.data {
			b.data[i] = byte(r.Uint32())
		}
		for range r.IntN(5) {
			p := piece{Partition: kafkaproto.PartitionID(r.Int32()), Epoch: kafkaproto.LeaderEpoch(r.Int32()), From: kafkaproto.Offset(r.Int64()), Whole: r.IntN(2) == 0, Tiered: -1}
			p.Topic[3] = byte(r.Uint32())
			b.pieces = append(b.pieces, p)
		}
		chunk, err := b.bytes(k)
		if err != nil {
			t.Fatal(err)
		}
		pieces, err := decodeTable(k, chunk)
		if err != nil || len(pieces) != len(b.pieces) || len(pieces) > 0 && !reflect.DeepEqual(pieces, b.pieces) {
			t.Fatalf("seed %d: %v, %v; want %v", seed, pieces, err, b.pieces)
		}
		data, err := decodeData(k, chunk)
		if err != nil || string(data) != string(b.data) {
			t.Fatalf("seed %d: the data is another one: %v", seed, err)
		}
		if k == nil {
			continue
		}
		for _, other := range []*Key{nil, testKey(t, "another secret of some length")} {
			if _, err := decodeTable(other, chunk); !errors.Is(err, ErrKey) {
				t.Errorf("with another key: %v, want %v", err, ErrKey)
			}
		}
	}
}

func TestAKeyNeedsSomeBytes(t *testing.T) {
	name := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(name, []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadKey(name); err == nil {
		t.Error("a key of 5 bytes is taken")
	}
	if k, err := ReadKey(""); k != nil || err != nil {
		t.Errorf("without a file: %v, %v", k, err)
	}
}

func FuzzChunk(f *testing.F) {
	b := builder{pieces: []piece{{Length: 3}}, data: []byte("abc")}
	chunk, err := b.bytes(nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(chunk)
	f.Fuzz(func(_ *testing.T, chunk []byte) {
		pieces, _ := decodeTable(nil, chunk)
		data, _ := decodeData(nil, chunk)
		for i := range pieces {
			_, _ = pieces[i].batches(data)
		}
		_, _ = decodeMetadata(chunk, nil)
	})
}

// bytes returns what an upload of the chunk would store.
func (b *builder) bytes(k *Key) ([]byte, error) {
	clone := *b
	clone.data = slices.Clone(b.data)
	o, err := clone.encode(k)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(iotest.HalfReader(io.NewSectionReader(o, 0, o.Size())))
}
