package diskless

import (
	"context"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Resolve appends batches to dst, with each reference replaced by the batch that it stands for. It stops at the first
// reference whose batch is not cached, and returns the rest for Download. It never waits for the store.
//
// The batches are copied, so that a slow consumer does not keep whole objects in memory.
func (s *Service) Resolve(dst, batches []byte) (out, unresolved []byte) {
	for b := range kafkaproto.Batches(batches) {
		ok := true
		if b.IsReference() {
			dst, ok = s.resolveOne(dst, b)
		} else {
			dst = append(dst, b...)
		}
		if !ok {
			break
		}
		batches = batches[len(b):]
	}
	return dst, batches
}

func (s *Service) resolveOne(dst []byte, header kafkaproto.Batch) ([]byte, bool) {
	r, err := decode(header)
	if err != nil {
		return dst, false // Download reports it
	}
	out := slices.Grow(dst, int(r.length))[:len(dst)+int(r.length)]
	b := kafkaproto.Batch(out[len(dst):])
	if !s.readCached(r, b) {
		return dst, false
	}
	// The leader has stamped the reference after the upload.
	b.SetBaseOffset(header.BaseOffset())
	b.SetPartitionLeaderEpoch(header.PartitionLeaderEpoch())
	if header.TimestampType() == kafkaproto.LogAppendTime {
		b.StampLogAppendTime(header.MaxTimestamp())
	}
	return out, true
}

func (s *Service) readCached(r reference, b []byte) bool {
	if s.cache.Read(r.in, int(r.position), b) {
		if r.matches(b) {
			return true
		}
		s.downloads.distrust(r.in)
	}
	return s.cache.Read(r.batchExtent(), 0, b) // verified by its download, and never on disk
}

type signal chan struct{}

func (s signal) Arrived() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Await is like Resolve, but waits for the downloads. It leaves batches over only with an error.
func (s *Service) Await(ctx context.Context, dst, batches []byte) (out, unresolved []byte, err error) {
	arrived := make(signal, 1)
	for {
		if dst, batches = s.Resolve(dst, batches); len(batches) == 0 {
			return dst, nil, nil
		}
		if err := s.Download(batches, arrived); err != nil {
			return dst, batches, err
		}
		select {
		case <-arrived:
		case <-ctx.Done():
			return dst, batches, unavailable(context.Cause(ctx))
		}
	}
}
