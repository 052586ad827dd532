package diskless

import (
	"bytes"
	"context"
	"errors"

	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// firstReadBytes is the size of the first read of ReadReferences. Each further read doubles it, because the size of the
// records is known only once their references have been read.
const firstReadBytes = 2 << 10

// ReadReferences returns a log's batches as they are stored, and the offset after them. r.MaxBytes limits their
// RecordBytes, and counts packed batches as unpacked. read is the log's Read.
func ReadReferences(read func(log.ReadRequest) (*log.Read, error), r log.ReadRequest) (batches []byte, next kafkaproto.Offset, err error) {
	next = r.From
	remaining := r.MaxBytes
	mustAdd := r.MinOneBatch
	for size := firstReadBytes; next < r.UpTo && (remaining > 0 || mustAdd); size = min(2*size, r.MaxBytes) {
		end := len(batches)
		part, err := read(log.ReadRequest{From: next, UpTo: r.UpTo, MaxBytes: size, MinOneBatch: true, Cursor: r.Cursor})
		if err == nil {
			batches, err = part.Append(batches)
			part.Release()
		}
		switch {
		case err != nil && end > 0:
			return batches, next, nil // the next read reports it
		case err != nil:
			return nil, next, err
		case len(batches) == end:
			return batches, part.Next, nil
		}
		for b := range kafkaproto.Batches(batches[end:]) {
			if remaining -= max(RecordBytes(b), b.UnpackedLen()); remaining < 0 && !mustAdd {
				return batches[:end], next, nil
			}
			mustAdd = false
			end += len(b)
			next = b.NextOffset()
		}
	}
	return batches, next, nil
}

var errTruncated = errors.New("the log was truncated")

// ReadSegment returns the resolved batches of the offsets [from, to), for an upload to tiered storage. It waits for
// memory, which the read holds until its release, and for the store.
func (s *Service) ReadSegment(ctx context.Context, l *log.Log, from, to kafkaproto.Offset) (*log.Read, error) {
	size := 0
	for b, err := range l.Batches(from, to) {
		if err != nil {
			return nil, err
		}
		size += RecordBytes(b)
	}
	releaseMemory, err := s.segments.acquire(ctx, int64(size))
	if err != nil {
		return nil, err
	}
	data := bufferpool.Get(size)[:0]
	release := func() {
		bufferpool.Put(data)
		releaseMemory()
	}
	for len(data) < size {
		purpose := forConsumer
		if ps := s.merger.piecesOf(l.ID()); ps != nil && from >= ps.inherited {
			purpose = forSegment
		}
		var batches []byte
		batches, from, err = ReadReferences(l.Read, log.ReadRequest{From: from, UpTo: to, MaxBytes: segmentStepBytes, MinOneBatch: true})
		if err == nil && len(batches) == 0 {
			err = errTruncated
		}
		if err == nil {
			data, _, err = s.await(ctx, data, s.Redirect(l, batches), purpose)
		}
		if err != nil {
			s.ReadFailed(l.ID(), err)
			release()
			return nil, err
		}
	}
	return log.ReadOfBytes(data, to, release), nil
}

// SameBatch reports whether a log's batch resolves to the batch with the given header. An append time changes the CRC
// after the upload, so such a batch is identified by that time, its size and the other header fields.
func (*Service) SameBatch(b, header kafkaproto.Batch) bool {
	const afterAttributes = kafkaproto.PrefixLen + 2
	if !b.IsReference() {
		return b.CRC() == header.CRC()
	}
	r, err := decode(b)
	if b.TimestampType() != kafkaproto.LogAppendTime {
		return err == nil && r.crc == header.CRC()
	}
	return err == nil && int(r.length)-len(b) == int(header.Length()-b.Length()) &&
		bytes.Equal(b[afterAttributes:kafkaproto.BatchHeaderLen], header[afterAttributes:kafkaproto.BatchHeaderLen])
}

// segmentStepBytes limits the memory that ReadSegment needs beside its result.
const segmentStepBytes = 4 << 20
