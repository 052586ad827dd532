package kafkaproto

import (
	"bytes"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/streambus/streambus/kafkaproto/internal/gunzip"
)

var (
	gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}
	gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
)

// gunzipInMemory decompresses ordinary batches into a scratch buffer, twice as fast as gzipReader. If it returns false, src may still be
// valid.
func gunzipInMemory(src []byte, max int) ([]byte, bool) {
	size, ok := gunzip.Size(src, min(max, maxScratch-gunzip.Slack))
	if !ok {
		return nil, false
	}
	buf := getScratch(size + gunzip.Slack)
	if !gunzip.Decode(buf[:size+gunzip.Slack], src) {
		putScratch(buf)
		return nil, false
	}
	return buf[:size], true
}

type gzipReader struct {
	gzip.Reader
	src bytes.Reader
}

func newGzipReader(src []byte) (*gzipReader, error) {
	g := gzipReaders.Get().(*gzipReader)
	g.src.Reset(src)
	if err := g.Reset(&g.src); err != nil {
		g.Close()
		return nil, err
	}
	return g, nil
}

func (g *gzipReader) Close() error {
	g.src.Reset(nil)
	gzipReaders.Put(g)
	return nil
}

func compressGzip(dst, src []byte) ([]byte, error) {
	w := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(w)
	return compressThrough(w, dst, src)
}
