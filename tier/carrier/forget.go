package carrier

import (
	"bytes"
	"math"
	"strings"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

// Forget deletes what the store has of a log that does not exist any more, or is not tiered any more since a leader epoch. It goes on in the background
// until that is done. What later leaders have uploaded stays.
func (c *Carrier) Forget(id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch) {
	c.mu.Lock()
	_, busy := c.forgets[id]
	if !busy {
		c.forgets[id] = nil
	}
	c.mu.Unlock()
	if !busy {
		c.forget(id, since, 0)
	}
}

func (c *Carrier) forget(id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch, retries int) {
	c.metadataWorkers.run(func() {
		err := c.deleteLog(id, since)
		if c.ctx.Err() != nil {
			return
		}
		if err != nil {
			if f := c.o.Events.Failed; f != nil {
				f(id, "delete the log", err)
			}
			c.o.Env.Clock.AfterFunc(backoff.Delay(c.o.RetryPause, c.o.LongestPause, retries), func() { c.forget(id, since, retries+1) })
			return
		}
		c.mu.Lock()
		waiting := c.forgets[id]
		delete(c.forgets, id)
		c.mu.Unlock()
		for _, l := range waiting {
			l.begin()
		}
	})
}

// topicDeleted is the epoch with which Forget is called for a log that no longer exists.
const topicDeleted kafkaproto.LeaderEpoch = math.MaxInt32

// deleteLog deletes a log's objects, or schedules that.
func (c *Carrier) deleteLog(id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch) error {
	if err := c.checkStore(c.ctx); err != nil {
		return err
	}
	data, version, err := c.get(c.ctx, id, tier.ManifestName)
	if err != nil {
		return err
	}
	if stale, err := c.stale(c.ctx); stale || err != nil {
		return err // the objects belong to the timeline's owner
	}
	m, err := tier.DecodeManifest(data)
	switch {
	case err == nil && m.Epoch > since:
		return nil
	case err == nil && c.o.BackedUp:
		return c.dropAll(m, version, since)
	case c.o.BackedUp:
		return c.o.Store.Delete(c.ctx, c.path(id, tier.ManifestName))
	case err != nil || !c.o.DelayForget || c.o.DeleteDelay == 0:
		return c.purge(id, since)
	case since == topicDeleted:
		c.afterDeleteDelay(id, func() error {
			if _, now, err := c.get(c.ctx, id, tier.ManifestName); err != nil || now != version {
				return err // a new mirror may use the same id
			}
			return c.purge(id, since)
		})
		return nil
	}
	if err := c.dropAll(m, version, since); err != nil {
		return err
	}
	c.afterDeleteDelay(id, func() error { return c.deleteDropped(c.ctx, objstore.Object{Name: c.path(id, tier.ManifestName)}) })
	return nil
}

// afterDeleteDelay makes one attempt at a deletion. If it fails, or the node stops first, Sweep deletes the objects.
func (c *Carrier) afterDeleteDelay(id kafkaproto.TopicPartition, remove func() error) {
	c.o.Env.Clock.AfterFunc(c.o.DeleteDelay, func() {
		c.metadataWorkers.run(func() {
			if err := remove(); err != nil && c.ctx.Err() == nil && c.o.Events.Failed != nil {
				c.o.Events.Failed(id, "delete the log", err)
			}
		})
	})
}

// purge deletes the manifest first, so that it never lists a missing object.
func (c *Carrier) purge(id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch) error {
	if err := c.o.Store.Delete(c.ctx, c.path(id, tier.ManifestName)); err != nil {
		return err
	}
	prefix := c.path(id, "")
	for o, err := range c.o.Store.List(c.ctx, prefix) {
		if err != nil {
			return err
		}
		if name, ok := tier.ParseName(strings.TrimPrefix(o.Name, prefix)); !ok || name.Epoch > since {
			continue
		}
		if err := c.o.Store.Delete(c.ctx, o.Name); err != nil {
			return err
		}
	}
	return nil
}

// dropAll empties a manifest and schedules its objects for deletion: by the next leader if the log is tiered again, else by Sweep.
func (c *Carrier) dropAll(m *tier.Manifest, version objstore.Version, epoch kafkaproto.LeaderEpoch) error {
	objects, err := m.LoadObjects(c.lineage.Reader(c.ctx, c.o.Store))
	if err != nil {
		return err
	}
	for _, p := range m.Pages {
		objects = append(objects, tier.Object{Name: p.Name, Next: p.Next, Size: p.Size})
	}
	empty := tier.Manifest{Log: m.Log, Incarnation: m.Incarnation, Epoch: epoch, Counter: m.Counter + 1, Start: m.Start, Dropped: m.Dropped}
	for _, o := range objects {
		empty.Dropped = append(empty.Dropped, tier.Dropped{Object: o, At: c.now()})
	}
	_, err = c.o.Store.Put(c.ctx, c.path(m.Log, tier.ManifestName), bytes.NewReader(empty.Encode()), version)
	return err
}
