package carrier

// An object can be deleted or corrupted in the store unnoticed, because reads use the local copy while it exists. Each
// replica therefore verifies an object just before local retention deletes its records, and uploads it again if
// necessary. The replacement has the same name, batches and sizes, so the manifest does not change, and a follower
// needs no coordination with the leader.

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

// Check verifies, in the background, the objects that hold the offsets [from, to), before their local records are
// deleted. It checks each object's size and footer. If leads is set, which means that this node is the leader,
// Options.ReadBack makes it verify the whole object.
//
// done receives the offset below which local records may be deleted. That is to, or the start of the first object that
// has not passed. There is one exception: if the store is unreachable before any object has passed, done receives to.
// During an outage no segment is uploaded and the disk fills up, so it must be able to free the records that are
// already tiered. An object that is missing, corrupt or of an unknown version is never treated as an outage.
func (c *Carrier) Check(lg *log.Log, from, to kafkaproto.Offset, leads bool, done func(passed kafkaproto.Offset)) {
	c.CheckAs(lg, lg.ID(), from, to, leads, done)
}

// CheckAs is Check for a log that is tiered under another ID (see Settings.Generation).
func (c *Carrier) CheckAs(lg *log.Log, id kafkaproto.TopicPartition, from, to kafkaproto.Offset, leads bool, done func(passed kafkaproto.Offset)) {
	c.copiersOf(lg).run(func() {
		if stale, _ := c.stale(c.ctx); stale { // check reports an unreachable store
			done(from) // the timeline's owner may delete the objects
			return
		}
		passed, err := c.check(lg, id, from, to, leads && c.o.ReadBack)
		if err != nil && c.ctx.Err() == nil {
			if f := c.o.Events.Failed; f != nil {
				f(lg.ID(), "verify objects before local deletion", err)
			}
			unusable := errors.Is(err, tier.ErrCorrupt) || errors.Is(err, tier.ErrNewer) || errors.Is(err, objstore.ErrNotFound)
			if passed == from && !unusable && !log.Carry(lg).HasReferences() { // references do not fill the disk
				passed = to
			}
		}
		done(passed)
	})
}

// check verifies objects and replaces the faulty ones. It returns the offset up to which they have passed, even with an
// error.
func (c *Carrier) check(lg *log.Log, id kafkaproto.TopicPartition, from, to kafkaproto.Offset, whole bool) (kafkaproto.Offset, error) {
	data, _, err := c.get(c.ctx, id, tier.ManifestName)
	if err != nil {
		return from, err
	}
	if data == nil {
		return from, fmt.Errorf("%w: %s is missing", tier.ErrCorrupt, c.path(id, tier.ManifestName))
	}
	m, err := tier.DecodeManifest(data)
	if err != nil {
		return from, fmt.Errorf("the manifest: %w", err)
	}
	for from = max(from, m.Start); from < to; {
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
		version, err := c.checkObject(id, o, whole)
		if errors.Is(err, tier.ErrCorrupt) {
			err = c.replace(lg, m, o, version, fmt.Errorf("%s with offsets %d to %d: %w", o.Name, o.First, o.Next-1, err))
		}
		if err != nil {
			return from, err
		}
		from = o.Next
	}
	return to, nil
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

// replace uploads an object again. fault describes what is wrong with the stored object, and is included in the error
// if the upload fails.
func (c *Carrier) replace(lg *log.Log, m *tier.Manifest, o *tier.Object, version objstore.Version, fault error) error {
	if err := c.uploadAgain(lg, m, o, version); err != nil {
		return fmt.Errorf("%w; the disk keeps its records, because they could not be uploaded again: %w", fault, err)
	}
	if f := c.o.Events.Replaced; f != nil {
		f(lg.ID(), fault)
	}
	return nil
}

// uploadAgain rebuilds an object from the local log. The log must match the manifest up to the object's end. Otherwise
// a replica with a diverged log would store different records under the same name.
func (c *Carrier) uploadAgain(lg *log.Log, m *tier.Manifest, o *tier.Object, version objstore.Version) error {
	if m.Incarnation != c.incarnation {
		return tier.ErrForeign
	}
	if m.Agrees(localOf(lg)) < o.Next {
		return errors.New("this replica lacks part of the range")
	}
	d, err := c.prepareObject(c.ctx, lg, m.Log, o.Name, o.Next)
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
