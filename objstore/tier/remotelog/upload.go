package remotelog

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

func (l *Lead) path(name string) string { return l.c.path(l.id, name) }

// localOf returns the current state of a log.
func localOf(lg *log.Log) tier.Local {
	ends := lg.Ends()
	return tier.Local{Start: ends.Start, End: ends.Next, OnDisk: ends.Local, Epochs: epochsOf(lg, ends.Next)}
}

// epochsOf returns the leader epochs of the records below an offset.
func epochsOf(lg *log.Log, below kafkaproto.Offset) []tier.EpochStart {
	var out []tier.EpochStart
	for _, e := range log.Carry(lg).Epochs() {
		if e.Start < below {
			out = append(out, tier.EpochStart(e))
		}
	}
	return out
}

func (l *Lead) readPage(a tier.ReadPage) (tier.Input, error) {
	var data bytes.Buffer
	_, err := l.c.read(l.ctx, l.id, a.Name, 0, tier.LongestManifest+1, &data)
	return tier.PageRead{Name: a.Name, Data: data.Bytes()}, err
}

func (l *Lead) putPage(a tier.PutPage) (tier.Input, error) {
	_, err := l.c.put(l.ctx, l.path(a.Name.String()), bytes.NewReader(a.Data), objstore.Absent)
	if errors.Is(err, objstore.ErrConflict) {
		err = nil // an earlier attempt succeeded
	}
	return tier.PagePut{Name: a.Name}, err
}

func (l *Lead) writeManifest(a tier.WriteManifest) (tier.Input, error) {
	version, err := l.c.put(l.ctx, l.path(tier.ManifestName), bytes.NewReader(a.Data), objstore.Version(a.Replaces))
	if errors.Is(err, objstore.ErrConflict) || errors.Is(err, objstore.ErrUncertain) {
		l.jobs.manifest.failing.Store(true)
		return tier.ManifestRejected{}, nil
	}
	return tier.ManifestWritten{Version: string(version)}, err
}

// orphanAge is the min age of an unreferenced object before it counts as an orphan.
const orphanAge = 24 * time.Hour

// list executes tier.List. It measures ages by the store's clock, with the manifest's modification time as the current
// time. An old manifest can only make objects appear younger, which is safe.
func (l *Lead) list(ctx context.Context) (tier.Input, error) {
	var found []objstore.Object
	var now time.Time
	prefix := l.path("")
	for o, err := range l.c.list(ctx, prefix, "") {
		if err != nil {
			return nil, err
		}
		if o.Name = strings.TrimPrefix(o.Name, prefix); o.Name == tier.ManifestName {
			now = o.Modified
			continue
		}
		found = append(found, o)
	}
	in := tier.Listed{}
	for _, o := range found {
		if name, ok := tier.ParseName(o.Name); ok && now.Sub(o.Modified) >= orphanAge {
			in.Names = append(in.Names, name)
		}
	}
	view := l.view.Load()
	if view == nil {
		return in, nil // a new machine has started, so this result is ignored
	}
	in.View = view
	in.Pages = make([]*tier.Page, len(view.Pages))
	reads := objstore.NewTransfers(l.ctx, 0)
	for i := range view.Pages {
		reads.Go(0, func(ctx context.Context) (err error) {
			in.Pages[i], err = l.c.page(ctx, l.id, &view.Pages[i])
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	dropped, err := LoadDropped(l.ctx, l.c.o.Store, l.c.lineage, view)
	if errors.Is(err, tier.ErrCorrupt) || err == nil && len(dropped) < view.CountDropped() {
		return tier.Listed{View: view}, nil // the objects of that page would look like orphans
	}
	page := &tier.Page{}
	for _, d := range dropped {
		page.Objects = append(page.Objects, d.Object)
	}
	in.Pages = append(in.Pages, page)
	return in, err
}

// upload executes tier.PutObject: it uploads a range of the log as one object.
func (l *Lead) upload(ctx context.Context, a tier.PutObject) (tier.Input, error) {
	lg := l.src.Log()
	if ends := lg.Ends(); ends.Local >= a.Next || ends.Written < a.Next {
		return nil, ErrMoved // the records were deleted or truncated
	}
	d, err := l.c.prepareObject(ctx, lg, l.id, a.Name, a.Next)
	defer d.release()
	if err != nil {
		return nil, err
	}
	header, footer, o, err := d.builder.Finish(d.epochs, d.aborted, d.producers)
	if err != nil {
		return nil, err
	}
	o.Name = a.Name
	err = d.put(header, footer, objstore.Absent)
	if errors.Is(err, objstore.ErrConflict) {
		o, err = l.describe(a.Name)
	}
	if err == nil && o.Latest < 0 {
		o.Latest = l.appendTime(lg, a.Next-1)
	}
	if planted.Is(planted.NamedTooEarly) {
		err = nil
	}
	if err == nil {
		l.jobs.upload.advance()
		l.c.uploadedBytes.Add(int64(o.Size))
		l.src.Traffic().CopiedBytes.Add(uint64(o.Size))
		if l.c.o.Events.Uploaded != nil {
			l.c.o.Events.Uploaded(lg.ID(), int64(o.Size))
		}
	}
	return tier.ObjectPut{Object: o, Epochs: d.epochs}, err
}

// appendTime returns the time by which local retention judges the segment with an offset, or -1. For records without timestamps, that is
// when they were appended.
func (l *Lead) appendTime(lg *log.Log, at kafkaproto.Offset) kafkaproto.Timestamp {
	_, newest, _, err := l.segments.end(lg, at)
	if err != nil || newest <= 0 || log.Carry(lg).HasReferences() { // the segments of references are not those of their records
		return kafkaproto.NoTimestamp // the next retention check dates the object
	}
	return newest
}

// describe reads the manifest entry of an existing object from the store. An earlier attempt created the object, but
// its response was lost. That attempt's footer may differ from the current one's, because producers may have written in
// between.
func (l *Lead) describe(name tier.Name) (tier.Object, error) {
	path := l.path(name.String())
	get := func(from, length int64) ([]byte, int64, error) {
		var data bytes.Buffer
		o, err := l.c.o.Store.Get(l.ctx, path, from, length, &data)
		return data.Bytes(), o.Size, err
	}
	_, size, err := get(0, tier.HeaderSize)
	if err != nil {
		return tier.Object{}, err
	}
	last, _, err := get(size-tier.FooterEnd, tier.FooterEnd)
	if err != nil {
		return tier.Object{}, err
	}
	length, err := tier.FooterSize(last)
	if err != nil {
		return tier.Object{}, err
	}
	data, _, err := get(size-int64(length), int64(length))
	if err != nil {
		return tier.Object{}, err
	}
	f, err := tier.DecodeFooter(data)
	if err != nil {
		return tier.Object{}, err
	}
	o := tier.Object{Name: name, Next: f.Next, Size: uint32(size), Footer: uint32(length), Latest: kafkaproto.NoTimestamp}
	for _, e := range f.Index {
		o.Latest = max(o.Latest, e.Latest)
	}
	return o, nil
}
