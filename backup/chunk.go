package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Errors of what was read from the store, for errors.Is.
var (
	// ErrDamaged: the bytes are not what was written.
	ErrDamaged = errors.New("damaged")
	// ErrNewer: a later release wrote it.
	ErrNewer = errors.New("written by a newer version")
)

const (
	chunkMagic = "SBUSBAK1"
	// chunkBytes is what a chunk has at most, unless a single batch is larger.
	chunkBytes = 16 << 20
	// headBytes is how much is read of a chunk at first. That is all of a small one.
	headBytes = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// piece is a range of one log in a chunk. All its batches lie side by side.
type piece struct {
	Topic     kafkaproto.TopicID
	Partition kafkaproto.PartitionID
	Epoch     kafkaproto.LeaderEpoch // of the leader that wrote it
	Start     kafkaproto.Offset      // the log start offset
	From      kafkaproto.Offset      // the piece has everything from here on
	Next      kafkaproto.Offset      // up to here
	// Cut is where the log ends in a restore to the time of this very round. Later records belong to what other logs may lack: see cutter.
	Cut    kafkaproto.Offset
	Tiered kafkaproto.Offset // up to here the log's objects have it, -1: there are none
	// Whole says that the log begins anew here: nothing of an earlier round is needed.
	Whole    bool
	Since    kafkaproto.Timestamp // of the last round that has the log from its beginning
	Position uint32               // in the chunk's data
	Length   uint32
	Sum      uint32 // CRC32C of these bytes
}

var pieceSize = binary.Size(piece{})

// builder collects the pieces of a chunk.
type builder struct {
	previous kafkaproto.Timestamp // of the node's round before, 0: it was away for more than an hour, or is new
	pieces   []piece
	data     []byte
}

// encode returns the chunk's bytes: a head, the table with its sum, and the data. With a key, table and data are sealed.
// The result refers to b.data, which is sealed in place.
func (b *builder) encode(k *Key) (object, error) {
	var table bytes.Buffer
	if err := binary.Write(&table, binary.BigEndian, b.pieces); err != nil {
		return object{}, err
	}
	head := k.seal(binary.BigEndian.AppendUint32(table.Bytes(), crc32.Checksum(table.Bytes(), castagnoli)))
	out := make([]byte, 0, chunkHead)
	out = append(out, chunkMagic...)
	out = append(out, k.mark())
	out = binary.BigEndian.AppendUint64(out, uint64(b.previous))
	out = binary.BigEndian.AppendUint32(out, uint32(len(head)))
	nonce, body := k.sealInPlace(b.data)
	return object{head: slices.Concat(out, head, nonce), body: body}, nil
}

// copyBytes is how much grow copies at a time.
const copyBytes = 128 << 10

// grow makes space for n more bytes of data, and for their seal. Unlike append it yields while it copies: the runtime cannot preempt
// a copy, and one of megabytes into new pages would stall a garbage collection, and with it all requests, for tens of milliseconds.
func (b *builder) grow(n, chunkLimit int) {
	need := len(b.data) + n + sealBytes
	if need <= cap(b.data) {
		return
	}
	grown := make([]byte, 0, max(need, min(4*cap(b.data), chunkLimit+readBytes)))
	for part := range slices.Chunk(b.data, copyBytes) {
		grown = append(grown, part...)
		runtime.Gosched()
	}
	b.data = grown
}

const (
	previousAt = len(chunkMagic) + 1
	lengthAt   = previousAt + 8
	chunkHead  = lengthAt + 4
)

// tableEnd returns where a chunk's table ends, as its first bytes say.
func tableEnd(head []byte) (int, error) {
	switch {
	case len(head) < chunkHead || string(head[:len(chunkMagic)-1]) != chunkMagic[:len(chunkMagic)-1]:
		return 0, fmt.Errorf("%w: not a backup chunk", ErrDamaged)
	case head[len(chunkMagic)-1] != chunkMagic[len(chunkMagic)-1]:
		return 0, fmt.Errorf("%w: chunk format version %q", ErrNewer, head[len(chunkMagic)-1])
	}
	return chunkHead + int(binary.BigEndian.Uint32(head[lengthAt:])), nil
}

// decodeTable reads the table from the chunk's first bytes, which must have all of it.
func decodeTable(k *Key, head []byte) ([]piece, error) {
	end, err := tableEnd(head)
	if err != nil {
		return nil, err
	}
	if end > len(head) {
		return nil, fmt.Errorf("%w: the table is truncated", ErrDamaged)
	}
	table, err := k.open(head[len(chunkMagic)], head[chunkHead:end])
	if err != nil {
		return nil, err
	}
	n := len(table) - 4
	if n < 0 || n%pieceSize != 0 || crc32.Checksum(table[:n], castagnoli) != binary.BigEndian.Uint32(table[n:]) {
		return nil, fmt.Errorf("%w: table checksum mismatch", ErrDamaged)
	}
	pieces := make([]piece, n/pieceSize)
	return pieces, binary.Read(bytes.NewReader(table), binary.BigEndian, pieces)
}

// decodeData returns the data of a whole chunk.
func decodeData(k *Key, chunk []byte) ([]byte, error) {
	end, err := tableEnd(chunk)
	if err != nil {
		return nil, err
	}
	if end > len(chunk) {
		return nil, fmt.Errorf("%w: the object is truncated", ErrDamaged)
	}
	return k.open(chunk[len(chunkMagic)], chunk[end:])
}

// batches returns the bytes of a piece, checked.
func (p *piece) batches(data []byte) ([]byte, error) {
	end := uint64(p.Position) + uint64(p.Length)
	if end > uint64(len(data)) || crc32.Checksum(data[p.Position:end], castagnoli) != p.Sum {
		return nil, fmt.Errorf("%w: records %d to %d of log %s", ErrDamaged, p.From, p.Next-1, p.log())
	}
	return data[p.Position:end], nil
}
