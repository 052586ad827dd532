package remotelog

// An object can be deleted, corrupted or archived in the store unnoticed, because reads use the local copy while it exists. Each
// replica therefore verifies an object just before local retention deletes its records, and uploads it again if
// necessary. The replacement has the same name, batches and sizes, so the manifest does not change, and a follower
// needs no coordination with the leader.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// Check verifies, in the background, the objects that hold the offsets [from, to), before their local records are
// deleted. It checks each object's size and footer. If leads is set, which means that this node is the leader,
// Options.ReadBack makes it verify the whole object.
//
// done receives the offset below which local records may be deleted. That is to, or the start of the first object that
// has not passed. There is one exception: during an outage no segment is uploaded and the disk fills up, so it must be
// able to free the records that are already tiered. Only a retriable error for the manifest counts as an outage, and even
// then the records of an object that is known to be faulty stay.
func (c *Carrier) Check(lg *log.Log, from, to kafkaproto.Offset, leads bool, done func(passed kafkaproto.Offset)) {
	c.CheckAs(lg, lg.ID(), from, to, leads, done)
}

// CheckAs is Check for a log that is tiered under another ID (see Settings.Generation).
func (c *Carrier) CheckAs(lg *log.Log, id kafkaproto.TopicPartition, from, to kafkaproto.Offset, leads bool, done func(passed kafkaproto.Offset)) {
	t := c.checks.newTask(c.copiersOf(lg), "verify objects before local deletion")
	t.pool.run(func() {
		c.checks.running.Add(1)
		defer c.checks.running.Add(-1)
		defer c.checks.advance() // other findings report a check that fails
		defer t.end()
		if stale, _ := c.stale(c.ctx); stale { // check reports an unreachable store
			done(from) // the timeline's owner may delete the objects
			return
		}
		passed, err := c.check(lg, id, from, to, leads && c.o.ReadBack)
		if err != nil && c.ctx.Err() == nil {
			c.failed(lg.ID(), t.what, err)
		}
		done(passed)
	})
}

// check verifies objects and replaces the faulty ones. It returns the offset below which local records may be deleted, even with an error.
func (c *Carrier) check(lg *log.Log, id kafkaproto.TopicPartition, from, to kafkaproto.Offset, whole bool) (kafkaproto.Offset, error) {
	data, _, err := c.get(c.ctx, id, tier.ManifestName)
	if isOutage(err) && c.ctx.Err() == nil && !log.Carry(lg).HasReferences() { // references do not fill the disk
		return c.faults.releasable(id, from, to), err
	}
	if err != nil {
		return from, err
	}
	passed, err := c.checkRange(lg, id, data, from, to, whole)
	if err == nil {
		c.faults.clear(id, to)
	} else if errors.Is(err, tier.ErrCorrupt) || !isOutage(err) {
		c.faults.add(id, passed, passed+1)
	}
	return passed, err
}

// checkRange continues check with the encoded manifest, which is nil if there is none.
func (c *Carrier) checkRange(lg *log.Log, id kafkaproto.TopicPartition, manifest []byte, from, to kafkaproto.Offset, whole bool) (kafkaproto.Offset, error) {
	if manifest == nil {
		return from, fmt.Errorf("%w: %s is missing", tier.ErrCorrupt, c.path(id, tier.ManifestName))
	}
	m, err := tier.DecodeManifest(manifest)
	if err != nil {
		return from, fmt.Errorf("the manifest: %w", err)
	}
	var checkedPage *tier.PageRef
	for from = max(from, m.Start); from < to; {
		if _, ref := m.Find(from); ref != nil && ref != checkedPage {
			if err := c.checkPage(id, ref); err != nil {
				return from, err
			}
			checkedPage = ref
		}
		o, err := c.object(c.ctx, id, m, from)
		if err != nil {
			return from, err
		}
		if o == nil {
			return from, fmt.Errorf("%w: the manifest ends before offset %d", tier.ErrCorrupt, from)
		}
		if o.First >= to {
			break
		}
		if err := c.checkOrReplace(c.ctx, lg, m, o, whole); err != nil {
			if errors.Is(err, tier.ErrCorrupt) {
				c.reportUnreadable(id, offsetRange{o.First, o.Next})
			}
			return from, err
		}
		from = o.Next
		c.checks.advance()
	}
	return to, nil
}

// checkPage verifies that the store serves a page, without which readers cannot find its objects. It uploads it again if it is cached.
func (c *Carrier) checkPage(id kafkaproto.TopicPartition, ref *tier.PageRef) error {
	_, err := c.read(c.ctx, id, ref.Name, 0, 1, io.Discard)
	if page, cached := c.pages.get(c.path(id, ref.Name.String())); cached && c.isLost(c.ctx, id, err) {
		if err = c.replacePage(c.ctx, ref, page); err == nil {
			_, err = c.read(c.ctx, id, ref.Name, 0, 1, io.Discard)
		}
	}
	return err
}

func (c *Carrier) replacePage(ctx context.Context, ref *tier.PageRef, page *tier.Page) error {
	_, err := c.put(ctx, c.path(page.Log, ref.Name.String()), bytes.NewReader(page.Encode()), objstore.Any)
	return err
}

// checkOrReplace verifies an object, and uploads it again if necessary. The error is tier.ErrCorrupt if the object is still no copy of
// its records.
//
// The cause of a rejection may also apply to the replacement, as with a bucket policy. So the replacement is checked too, and if it is
// rejected, the log's next one waits for rejectionBackoff.
func (c *Carrier) checkOrReplace(ctx context.Context, lg *log.Log, m *tier.Manifest, o *tier.Object, whole bool) error {
	version, err := c.checkObject(m.Log, o, whole)
	rejected := c.rejects(ctx, m.Log, err)
	if rejected {
		version = objstore.Any
		err = fmt.Errorf("%w: the store rejects reads of it: %w", tier.ErrCorrupt, err)
	}
	if !errors.Is(err, tier.ErrCorrupt) {
		return err
	}
	fault := fmt.Errorf("%s with offsets %d to %d: %w", o.Name, o.First, o.Next-1, err)
	now := c.o.Env.Clock.Now()
	if rejected && now.Sub(c.faults.rejectedAt(m.Log)) < rejectionBackoff {
		err = errors.New("the store has rejected an earlier replacement")
	} else {
		err = c.uploadAgain(ctx, lg, m, o, version)
	}
	if rejected && err == nil {
		_, err = c.checkObject(m.Log, o, false)
		if isRejection(err) {
			c.faults.setRejectedAt(m.Log, now)
		}
	}
	if err != nil {
		c.faults.add(m.Log, o.First, o.Next)
		return fmt.Errorf("%w; the disk keeps its records, because they could not be uploaded again: %w", fault, err)
	}
	if f := c.o.Events.Replaced; f != nil {
		f(lg.ID(), fault)
	}
	return nil
}

// checkObject verifies an object's size and footer, and all its chunks if whole is set. If the object is missing or
// corrupt, it returns tier.ErrCorrupt and the version that a replacement must overwrite.
func (c *Carrier) checkObject(id kafkaproto.TopicPartition, o *tier.Object, whole bool) (objstore.Version, error) {
	name := tier.LogPrefix(id) + o.Name.String()
	var data bytes.Buffer
	found, root, err := c.lineage.Get(c.ctx, c.o.Store, name, int64(o.Size-o.Footer), int64(o.Footer), &data)
	path := c.lineage[root] + "/" + name
	if errors.Is(err, objstore.ErrRange) { // the object is too short, and this error carries no version
		found, err = c.o.Store.Get(c.ctx, path, 0, -1, io.Discard)
	}
	if root > 0 {
		found.Version = objstore.Absent // a replacement is created in this cluster's timeline
	}
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return objstore.Absent, fmt.Errorf("%w: there is no such object", tier.ErrCorrupt)
	case err != nil:
		return objstore.Absent, err
	case found.Size != int64(o.Size):
		return found.Version, fmt.Errorf("%w: size is %d bytes, expected %d", tier.ErrCorrupt, found.Size, o.Size)
	}
	f, err := tier.DecodeFooter(data.Bytes())
	for at := uint32(0); whole && err == nil && at < f.End; at += chunksPerRequest * tier.ChunkSize {
		size := int64(min(f.End-at, chunksPerRequest*tier.ChunkSize))
		data.Reset()
		data.Grow(int(size) + bytes.MinRead)
		if err = c.smoothThrottle.take(c.ctx, size); err == nil {
			_, err = c.o.Store.Get(c.ctx, path, int64(at), size, &data)
		}
		if err == nil {
			err = f.Check(at, data.Bytes())
		}
	}
	return found.Version, err
}

// uploadAgain rebuilds an object from the local log. The log must match the manifest up to the object's end. Otherwise
// a replica with a diverged log would store different records under the same name.
func (c *Carrier) uploadAgain(ctx context.Context, lg *log.Log, m *tier.Manifest, o *tier.Object, version objstore.Version) error {
	if m.Incarnation != c.incarnation {
		return tier.ErrForeign
	}
	if m.Agrees(localOf(lg)) < o.Next {
		return errors.New("this replica lacks part of the range")
	}
	d, err := c.prepareObject(ctx, lg, m.Log, o.Name, o.Next)
	defer d.release()
	if err != nil {
		return err
	}
	header, footer, err := d.builder.FinishAs(o, d.epochs, d.aborted, d.producers)
	if err != nil {
		return err
	}
	return d.put(header, footer, version) // if another replica wins the race, the next check passes
}
