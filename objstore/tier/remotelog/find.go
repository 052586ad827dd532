package remotelog

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// FindTime returns the first tiered record that has a timestamp of at least t and an offset less than below. ok is
// false if there is none. FindTime blocks on the store.
func (l *Lead) FindTime(ctx context.Context, t kafkaproto.Timestamp, below kafkaproto.Offset) (found log.TimestampOffset, ok bool, err error) {
	if err := l.Err(); err != nil {
		return found, false, kafkaproto.ErrKafkaStorageError.With("%w", err)
	}
	view := l.view.Load()
	if view == nil {
		return found, false, kafkaproto.ErrOffsetNotAvailable.With("the manifest of log %s has not been read yet", l.id)
	}
	from := max(view.Start, l.src.Log().Ends().Start)
	// The first candidate usually has the record. But the manifest dates objects without timestamps, and only their footers rule them out.
	for count := 1; ; count = min(4*count, maxFootersAhead) {
		objects, err := l.candidates(ctx, view, t, from, below, count)
		if len(objects) == 0 {
			return found, false, err
		}
		if len(objects) > 1 {
			l.prefetchFooters(ctx, objects)
		}
		for _, o := range objects {
			found, ok, err = l.findTimeIn(ctx, o, t, from, min(below, o.Next))
			if ok || err != nil {
				return found, ok, l.searchFailed(ctx, offsetRange{o.First, o.Next}, err)
			}
			from = o.Next
		}
	}
}

// maxFootersAhead limits the footers that one search downloads at a time.
const maxFootersAhead = 32

// candidates returns up to count objects that may have a timestamp of at least t in the offsets [from, below). An error follows them.
func (l *Lead) candidates(ctx context.Context, view *tier.Manifest, t kafkaproto.Timestamp, from, below kafkaproto.Offset, count int) (objects []*tier.Object, err error) {
	for len(objects) < count {
		o, ref := view.FindTime(t, from)
		if ref != nil {
			page, err := l.c.page(ctx, l.id, ref)
			if err != nil {
				return objects, l.searchFailed(ctx, offsetRange{ref.First, ref.Next}, err)
			}
			o = tier.FindObjectByTime(page.Objects, t, from)
			if o == nil {
				from = ref.Next
				continue
			}
		}
		if o == nil || o.First >= below {
			break
		}
		objects = append(objects, o)
		from = o.Next
	}
	return objects, nil
}

// prefetchFooters caches footers. It leaves errors to the reads that need them.
func (l *Lead) prefetchFooters(ctx context.Context, objects []*tier.Object) {
	_ = objstore.Each(ctx, slices.Values(objects), func(_ context.Context, o *tier.Object) error {
		_, err := l.c.footer(ctx, l.id, o) // not as bulk work, because a client waits
		return err
	})
}

// MaxTimestamp returns the largest timestamp in the log's objects, which may be that of a deleted record, or -1. It returns
// false until the manifest has been read.
func (l *Lead) MaxTimestamp() (kafkaproto.Timestamp, bool) {
	latest := kafkaproto.NoTimestamp
	view := l.view.Load()
	if view == nil {
		return latest, false
	}
	for _, objects := range [][]tier.Object{view.Old, view.Objects} {
		for i := range objects {
			latest = max(latest, objects[i].Latest)
		}
	}
	for i := range view.Pages {
		latest = max(latest, view.Pages[i].Latest)
	}
	return latest, true
}

// searchFailed passes an error to readFailed, unless it is nil or the caller has given up. It returns err.
func (l *Lead) searchFailed(ctx context.Context, r offsetRange, err error) error {
	if err != nil && ctx.Err() == nil {
		l.readFailed(r, err)
	}
	return err
}

// findTimeIn searches the offsets [from, below) of one object for a timestamp of at least t.
func (l *Lead) findTimeIn(ctx context.Context, o *tier.Object, t kafkaproto.Timestamp, from, below kafkaproto.Offset) (found log.TimestampOffset, ok bool, err error) {
	f, err := l.c.footer(ctx, l.id, o)
	if err != nil {
		return found, false, err
	}
	for at, end := range f.PartsOfTime(t, from, below) {
		var data bytes.Buffer
		if _, err := l.c.read(ctx, l.id, o.Name, int64(at), int64(end-at), &data); err != nil {
			return found, false, err
		}
		if found, ok, err = firstSince(data.Bytes(), t, from, below); ok || err != nil {
			return found, ok, err
		}
	}
	return found, false, nil
}

// firstSince returns the first record in the offsets [from, below) with a timestamp of at least t. data consists of
// whole batches.
func firstSince(data []byte, t kafkaproto.Timestamp, from, below kafkaproto.Offset) (found log.TimestampOffset, ok bool, err error) {
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return found, false, err
		}
		if data = rest; b.MaxTimestamp() < t || b.LastOffset() < from {
			continue
		}
		err = kafkaproto.RecordTimestamps(b, func(r kafkaproto.Record) error {
			at := r.Timestamp
			if b.TimestampType() == kafkaproto.LogAppendTime {
				at = b.MaxTimestamp()
			}
			if at < t || r.Offset < from || r.Offset >= below {
				return nil
			}
			found, ok = log.TimestampOffset{Timestamp: at, Offset: r.Offset, LeaderEpoch: b.PartitionLeaderEpoch()}, true
			return io.EOF
		})
		switch {
		case ok:
			return found, true, nil
		case err == nil:
		case !b.Unreadable():
			return found, false, err
		case b.BaseOffset() < below: // the start of the batch skips no record
			return log.TimestampOffset{Timestamp: b.MaxTimestamp(), Offset: max(b.BaseOffset(), from), LeaderEpoch: b.PartitionLeaderEpoch()}, true, nil
		}
	}
	return found, false, nil
}

// About estimates the timestamp of the record at an offset from the manifest alone, or returns -1 if it is unknown. The
// estimate is normally the max timestamp of the preceding object, so it is early by at most one object's time span. For
// an offset in a page, it is that of the page's first object.
func (l *Lead) About(at kafkaproto.Offset) kafkaproto.Timestamp {
	view := l.view.Load()
	if view == nil {
		return kafkaproto.NoTimestamp
	}
	o, page := view.Find(at)
	if page != nil {
		return page.Oldest
	}
	if o == nil {
		return kafkaproto.NoTimestamp
	}
	if before, _ := view.Find(o.First - 1); before != nil && before.Next <= o.First {
		return before.Latest
	}
	return o.Latest
}
