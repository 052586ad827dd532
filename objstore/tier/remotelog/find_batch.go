package remotelog

import (
	"errors"
	"io"

	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
)

// ErrLoading reports that a search needs data that is being downloaded. Source.Arrived is called when the search should
// be retried.
var ErrLoading = errors.New("loading from tiered storage")

// FindBatch returns the first tiered batch that q selects, without waiting for the store. It advances q.From past the batches that it has
// ruled out, even if it fails. It shares the cache of Read, because consumers need the same chunks next.
func (l *Lead) FindBatch(q *log.BatchSearch) (found log.TimestampOffset, ok bool, err error) {
	for q.From < q.UpTo {
		if err := l.skipOlderObjects(q); err != nil || q.From >= q.UpTo {
			return found, false, err
		}
		o, f, err := l.find(q.From)
		if err != nil {
			return found, false, err
		}
		if o == nil {
			return found, false, ErrLoading
		}
		if found, ok, err = l.findBatchIn(o, f, q); ok || err != nil {
			return found, ok, err
		}
		q.From = min(o.Next, q.UpTo)
	}
	return found, false, nil
}

// skipOlderObjects advances q.From to the first object with a timestamp of at least q.Since.
func (l *Lead) skipOlderObjects(q *log.BatchSearch) error {
	if err := l.Err(); err != nil {
		return err
	}
	view := l.view.Load()
	if view == nil {
		if why := l.loadErr.Load(); why != nil {
			return *why
		}
		return ErrLoading
	}
	for q.From < q.UpTo {
		o, ref := view.FindTime(q.Since, q.From)
		if ref != nil {
			page, err := cachedOrLoad(l, &l.c.pages, ref.Name, ref.Next, func() (*tier.Page, error) { return l.c.page(l.ctx, l.id, ref) })
			if err != nil {
				return err
			}
			if page == nil {
				return ErrLoading
			}
			if o = tier.FindObjectByTime(page.Objects, q.Since, q.From); o == nil {
				q.From = min(ref.Next, q.UpTo)
				continue
			}
		}
		if o != nil {
			q.From = min(max(q.From, o.First), q.UpTo)
			return nil
		}
		q.From = q.UpTo
	}
	return nil
}

func (l *Lead) findBatchIn(o *tier.Object, f *tier.Footer, q *log.BatchSearch) (found log.TimestampOffset, ok bool, err error) {
	buf := headerBuffers.Get().(*[8 << 10]byte)
	defer headerBuffers.Put(buf)
	for at, end := range f.PartsOfTime(q.Since, q.From, min(q.UpTo, o.Next)) {
		v := l.c.cache.view(l.path(o.Name.String()), int64(at))
		r := batchReader{file: v, pos: int64(at), end: min(v.end, int64(end)), buf: buf[:]}
		found, err = firstSelected(&r, q, o)
		v.continueAt(int64(at))
		v.release()
		switch {
		case err == io.EOF && r.end == int64(end):
		case (err == io.EOF || err == io.ErrUnexpectedEOF) && r.end < int64(end):
			if err := l.load(o, f, r.end, DownloadNow); err != nil {
				return found, false, err
			}
			return found, false, ErrLoading
		default:
			return found, err == nil, err
		}
	}
	return found, false, nil
}

// firstSelected returns the first batch that q selects, or the reader's error if the reader ends before one.
func firstSelected(r *batchReader, q *log.BatchSearch, o *tier.Object) (log.TimestampOffset, error) {
	for {
		b, err := r.next()
		if err != nil {
			return log.TimestampOffset{}, err
		}
		if at, ok := q.Test(b); ok && at.Offset < o.Next {
			return at, nil
		}
		q.From = max(q.From, min(b.NextOffset(), o.Next, q.UpTo))
	}
}
