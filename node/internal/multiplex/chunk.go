package multiplex

// A chunk is a varint, which is twice its size plus one if it is compressed, followed by whole frames. Compressed chunks are DEFLATE streams
// whose dictionary is the end of the earlier ones' frames. Large chunks are not compressed, because they have records.

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"

	"github.com/klauspost/compress/flate"
)

const (
	maxCompressedBytes = 16 << 10 // of a chunk's frames
	maxChunkBytes      = 16 << 20
	dictionaryBytes    = 8 << 10
)

// dictionary is the end of the frames that were compressed.
type dictionary []byte

func (d *dictionary) add(frames []byte) {
	all := append(*d, frames...)
	*d = append(all[:0], all[max(len(all)-dictionaryBytes, 0):]...)
}

type chunkEncoder struct {
	dictionary dictionary
	compressed bytes.Buffer
}

func (e *chunkEncoder) write(w io.Writer, frames []byte) error {
	if len(frames) > maxCompressedBytes {
		_, err := (&net.Buffers{binary.AppendUvarint(nil, 2*uint64(len(frames))), frames}).WriteTo(w)
		return err
	}
	e.compressed.Reset()
	if err := flate.StatelessDeflate(&e.compressed, frames, true, e.dictionary); err != nil {
		return err
	}
	e.dictionary.add(frames)
	_, err := w.Write(append(binary.AppendUvarint(nil, 2*uint64(e.compressed.Len())+1), e.compressed.Bytes()...))
	return err
}

type chunkDecoder struct {
	in         *bufio.Reader
	dictionary dictionary
	inflater   io.Reader
}

// read returns the frames of the next chunk.
func (d *chunkDecoder) read() ([]byte, error) {
	header, err := binary.ReadUvarint(d.in)
	if err != nil {
		return nil, err
	}
	if header/2 > maxChunkBytes {
		return nil, errProtocol
	}
	chunk := make([]byte, header/2)
	if _, err := io.ReadFull(d.in, chunk); err != nil || header%2 == 0 {
		return chunk, err
	}
	if d.inflater == nil {
		d.inflater = flate.NewReader(nil)
	}
	if err := d.inflater.(flate.Resetter).Reset(bytes.NewReader(chunk), d.dictionary); err != nil {
		return nil, err
	}
	frames, err := io.ReadAll(io.LimitReader(d.inflater, maxCompressedBytes+1))
	if len(frames) > maxCompressedBytes {
		return nil, errProtocol
	}
	d.dictionary.add(frames)
	return frames, err
}
