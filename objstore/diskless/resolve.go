package diskless

import (
	"context"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// readPurpose determines how batches are downloaded and resolved.
type readPurpose int8

const (
	// forConsumer downloads whole WAL objects only if enough of them is needed.
	forConsumer readPurpose = iota
	// forSegment downloads whole objects, because the node's other partitions need them in the same round.
	forSegment
	// forMerge is like forSegment, but returns only the referenced batches, and does not stamp them.
	forMerge
)

// Resolve appends batches to dst, with each reference replaced by the batch that it stands for. It stops at the first
// reference whose batch is not cached, and returns the rest for Download. It never waits for the store.
//
// The batches are copied, so that a slow consumer does not keep whole objects in memory.
func (s *Service) Resolve(dst, batches []byte) (out, unresolved []byte) {
	return s.resolve(dst, batches, forConsumer)
}

func (s *Service) resolve(dst, batches []byte, purpose readPurpose) (out, unresolved []byte) {
	for b := range kafkaproto.Batches(batches) {
		ok := true
		if b.IsReference() {
			dst, ok = s.resolveOne(dst, b, purpose)
		} else if purpose != forMerge {
			dst = append(dst, b...)
		}
		if !ok {
			break
		}
		batches = batches[len(b):]
	}
	return dst, batches
}

func (s *Service) resolveOne(dst []byte, header kafkaproto.Batch, purpose readPurpose) ([]byte, bool) {
	r, err := decode(header)
	if err != nil {
		return dst, false // Download reports it
	}
	out := slices.Grow(dst, int(r.length))[:len(dst)+int(r.length)]
	b := kafkaproto.Batch(out[len(dst):])
	if !s.readCached(r, b) {
		return dst, false
	}
	if purpose == forMerge {
		return out, true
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
	return s.await(ctx, dst, batches, forConsumer)
}

func (s *Service) await(ctx context.Context, dst, batches []byte, purpose readPurpose) (out, unresolved []byte, err error) {
	arrived := make(signal, 1)
	for {
		if dst, batches = s.resolve(dst, batches, purpose); len(batches) == 0 {
			return dst, nil, nil
		}
		if err := s.download(batches, arrived, purpose); err != nil {
			return dst, batches, err
		}
		select {
		case <-arrived:
		case <-ctx.Done():
			return dst, batches, unavailable(context.Cause(ctx))
		}
	}
}
