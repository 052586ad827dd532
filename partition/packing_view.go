package partition

import (
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// unpackingFile is a file of one batch that is unpacked while it is sent. A stalled consumer then holds only its write buffer.
type unpackingFile struct {
	env.File // nil: it can only be read
	view     *kafkaproto.UnpackedView
}

func (*unpackingFile) Name() string                              { return "packed batch" }
func (*unpackingFile) Fd() (uintptr, bool)                       { return 0, false }
func (f *unpackingFile) ReadAt(p []byte, off int64) (int, error) { return f.view.ReadAt(p, off) }

// unpackingRead returns a read of the first batch of stored, and takes that over.
func unpackingRead(stored *log.Read, first kafkaproto.Batch, next kafkaproto.Offset) *log.Read {
	view := kafkaproto.NewUnpackedView(first, stored)
	return log.ReadOf([]env.Span{{File: &unpackingFile{view: view}, Len: view.Len()}}, next, stored.Release)
}
