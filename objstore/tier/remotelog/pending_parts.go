package remotelog

// A segment of a quiet partition may have a batch in each of thousands of files, so an upload cannot keep them all open. It instead
// reads such parts from the log again, one at a time, and holds no file while it waits for the store.

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// The limits of one read. partSpans also bounds its files.
const (
	partBytes = 1 << 20
	partSpans = 64
)

// partReader reads the parts of one object, and caches the last one.
type partReader struct {
	log *log.Log

	mu     sync.Mutex // an abandoned request may still read while its retry does
	cursor log.Cursor
	cached *releasedPart
	data   []byte
}

// read returns the first batches of the offsets [from, to). The caller releases them.
func (r *partReader) read(from, to kafkaproto.Offset) (*log.Read, error) {
	read, err := r.log.Read(log.ReadRequest{From: from, UpTo: to, MaxBytes: partBytes, MaxSpans: partSpans, MinOneBatch: true, Cursor: &r.cursor})
	if err == nil {
		read.Background()
	}
	return read, err
}

// load caches a part. Its batches may have moved to other files, but must be those that the object's footer describes.
func (r *partReader) load(p *releasedPart) error {
	if r.cached == p {
		return nil
	}
	r.cached = nil
	r.data = r.data[:0]
	for from := p.from; from < p.next && len(r.data) < p.size; {
		read, err := r.read(from, p.next)
		if err != nil {
			return err
		}
		r.data, err = read.Append(r.data)
		read.Release()
		if err != nil {
			return err
		}
		if read.Next <= from {
			break
		}
		from = read.Next
	}
	if len(r.data) != p.size || crc32.ChecksumIEEE(r.data) != p.checksum {
		return fmt.Errorf("the records at offsets %d to %d have changed during their upload", p.from, p.next-1)
	}
	r.cached = p
	return nil
}

// releasedPart is the objstore.Content of a read that was verified and then released.
type releasedPart struct {
	reader     *partReader
	from, next kafkaproto.Offset
	size       int
	checksum   uint32
}

func (p *releasedPart) add(b kafkaproto.Batch) {
	p.size += len(b)
	p.checksum = crc32.Update(p.checksum, crc32.IEEETable, b)
}

func (p *releasedPart) Size() int64 { return int64(p.size) }

func (p *releasedPart) ReadAt(dst []byte, off int64) (int, error) {
	p.reader.mu.Lock()
	defer p.reader.mu.Unlock()
	if err := p.reader.load(p); err != nil {
		return 0, err
	}
	return bytes.NewReader(p.reader.data).ReadAt(dst, off)
}
