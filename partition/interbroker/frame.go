package interbroker

import (
	"encoding/binary"
	"io"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
)

// Frame is a response in a pooled buffer. Body, and everything that points into it, is valid until Release.
type Frame struct {
	buf      []byte // the header (correlation id, tagged fields) and the body
	body     []byte
	released atomic.Bool
}

// Body returns the response without its header.
func (f *Frame) Body() []byte { return f.body }

// Release returns the buffer to its pool. It must be called exactly once.
func (f *Frame) Release() {
	if f.released.Swap(true) {
		panic("peer: a frame was released twice")
	}
	putBuffer(f.buf)
	f.buf, f.body = nil, nil
}

func (f *Frame) correlationID() int32 { return int32(binary.BigEndian.Uint32(f.buf)) }

// parseHeader skips the response header and sets the body. It returns false if the header is malformed.
func (f *Frame) parseHeader(tagged bool) bool {
	rest := f.buf[4:]
	if tagged {
		var ok bool
		if rest, ok = skipTags(rest); !ok {
			return false
		}
	}
	f.body = rest
	return true
}

// skipTags returns what follows the tagged fields of a header: a count, then for each field its number, its length and its bytes. It
// returns false if they are malformed.
func skipTags(p []byte) ([]byte, bool) {
	count, n := binary.Uvarint(p)
	if n <= 0 || count > uint64(len(p)) {
		return nil, false
	}
	p = p[n:]
	for ; count > 0; count-- {
		_, n := binary.Uvarint(p)
		if n <= 0 {
			return nil, false
		}
		size, m := binary.Uvarint(p[n:])
		if m <= 0 || size > uint64(len(p)-n-m) {
			return nil, false
		}
		p = p[n+m+int(size):]
	}
	return p, true
}

// readFrame reads a response of at most maxBytes. For a frame larger than maxBuffer, the buffer grows as bytes arrive,
// so that a corrupt length alone cannot cause a large allocation.
func readFrame(r io.Reader, maxBytes int32) (*Frame, error) {
	size, err := kafkaproto.ReadFrameSize(r, maxBytes)
	if err != nil {
		return nil, err
	}
	if size < 4 {
		return nil, ErrProtocol
	}
	buf := getBuffer(min(size, maxBuffer))
	for read := 0; ; {
		n, err := io.ReadFull(r, buf[read:])
		if read += n; err != nil {
			putBuffer(buf)
			return nil, unexpectedEOF(err)
		}
		if read == size {
			return &Frame{buf: buf}, nil
		}
		larger := make([]byte, min(size, 4*len(buf)))
		copy(larger, buf)
		putBuffer(buf)
		buf = larger
	}
}

// unexpectedEOF converts io.EOF to io.ErrUnexpectedEOF, because io.EOF means that the connection closed between two
// frames.
func unexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// The sizes of pooled buffers are the powers of two from 1 KiB to 16 MiB, which is enough for a follower's fetch
// response. Larger buffers are rare, and are left to the garbage collector.
const (
	minBufferBits = 10
	maxBufferBits = 24
	maxBuffer     = 1 << maxBufferBits
)

var bufferPools [maxBufferBits - minBufferBits + 1]sync.Pool

// bufferClass returns the index in bufferPools of the smallest buffers that hold n bytes.
func bufferClass(n int) int {
	if n <= 1<<minBufferBits {
		return 0
	}
	return bits.Len(uint(n-1)) - minBufferBits
}

// getBuffer returns a buffer of length n, which is at most maxBuffer. Its content is unspecified.
func getBuffer(n int) []byte {
	class := bufferClass(n)
	if p, _ := bufferPools[class].Get().(*[]byte); p != nil {
		return (*p)[:n]
	}
	return make([]byte, n, 1<<(class+minBufferBits))
}

func putBuffer(b []byte) {
	class := bufferClass(cap(b))
	if class >= len(bufferPools) || cap(b) != 1<<(class+minBufferBits) {
		return
	}
	b = b[:0]
	bufferPools[class].Put(&b)
}

// maxScratch is the capacity of the largest scratch buffer that is reused. Requests are encoded into scratch buffers,
// which putScratch returns to the pool once the request is written.
const maxScratch = 64 << 10

var scratch sync.Pool

func getScratch() []byte {
	if p, _ := scratch.Get().(*[]byte); p != nil {
		return (*p)[:0]
	}
	return make([]byte, 0, 512)
}

func putScratch(b []byte) {
	if cap(b) <= maxScratch {
		scratch.Put(&b)
	}
}
