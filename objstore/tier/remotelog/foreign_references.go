package remotelog

// A disk snapshot of a diskless log outlives its WAL objects: the cluster that continued has tiered those records, and then deleted the
// objects. A derived manifest therefore also takes the objects beyond the tiered end offset that the log has recorded. Leader epochs
// cannot prove that those hold this log's records, because both clusters use the same epochs after the snapshot. Batches are compared instead.

import (
	"errors"
	"io"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// sharedObjects shortens contiguous objects to the batches that the log has too. Those below the offset from are known to match. The
// result ends before the first transaction that is open there, because the objects record the other cluster's outcome.
func (l *Lead) sharedObjects(objects []tier.Object, from kafkaproto.Offset) ([]tier.Object, error) {
	shared := sharedPrefix{end: from, open: map[kafkaproto.ProducerID]kafkaproto.Offset{}}
	for _, o := range objects {
		if o.Next <= from {
			continue
		}
		if err := shared.extend(l, o); err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return nil, err
		}
		if shared.end < o.Next {
			break
		}
	}
	end := shared.end
	for _, first := range shared.open {
		end = min(end, first)
	}
	objects = slices.DeleteFunc(objects, func(o tier.Object) bool { return o.First >= end })
	if last := len(objects) - 1; last >= 0 {
		objects[last].Next = min(objects[last].Next, end)
	}
	return objects, nil
}

// sharedPrefix is the part of a log that has matched another cluster's objects.
type sharedPrefix struct {
	end  kafkaproto.Offset
	open map[kafkaproto.ProducerID]kafkaproto.Offset // first offsets of open transactions
}

// extend advances over the matching batches of an object. It streams the object, because many logs do this at once.
func (s *sharedPrefix) extend(l *Lead, o tier.Object) error {
	stored, w := io.Pipe()
	defer stored.Close()
	go func() {
		_, err := l.c.read(l.ctx, l.id, o.Name, tier.HeaderSize, int64(o.Size-o.Footer)-tier.HeaderSize, w)
		w.CloseWithError(err)
	}()
	header := make(kafkaproto.Batch, kafkaproto.BatchHeaderLen)
	for b, err := range l.src.Log().Batches(s.end, o.Next) {
		if err == nil {
			err = readHeaderFrom(stored, header, s.end)
		}
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case header.BaseOffset() != b.BaseOffset() || !l.c.o.Resolver.SameBatch(b, header):
			return nil
		}
		if _, open := s.open[b.ProducerID()]; b.IsControl() {
			delete(s.open, b.ProducerID())
		} else if b.IsTransactional() && !open {
			s.open[b.ProducerID()] = b.BaseOffset()
		}
		s.end = b.NextOffset()
	}
	return nil
}

// readHeaderFrom consumes batches up to the first that ends after an offset, and leaves its header in header.
func readHeaderFrom(batches io.Reader, header kafkaproto.Batch, from kafkaproto.Offset) error {
	for {
		if _, err := io.ReadFull(batches, header); err != nil {
			return err
		}
		remaining := 12 + int64(header.Length()) - kafkaproto.BatchHeaderLen // the length excludes itself and the base offset
		if _, err := io.CopyN(io.Discard, batches, remaining); err != nil || header.NextOffset() > from {
			return err
		}
	}
}
