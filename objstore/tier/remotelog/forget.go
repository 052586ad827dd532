package remotelog

import (
	"bytes"
	"context"
	"math"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// Forget deletes the tiered data of a log that was deleted, or whose tiering was disabled in the leader epoch since. It
// runs in the background and retries until it succeeds. Objects from later leader epochs are kept. A new Lead for the
// same log waits until Forget has finished.
func (c *Carrier) Forget(id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch) {
	f := &forgetting{id: id, since: since}
	t := f.job.newTask(&c.metadataWorkers, "delete the log")
	c.mu.Lock()
	busy := c.forgets[id] != nil
	if !busy {
		c.forgets[id] = f
	}
	c.mu.Unlock()
	if !busy {
		c.forget(f, t, 0)
	}
}

// forgetting is a call of Forget that has not finished.
type forgetting struct {
	id      kafkaproto.TopicPartition
	since   kafkaproto.LeaderEpoch
	job     job
	waiting []*Lead // guarded by Carrier.mu
}

func (c *Carrier) forget(f *forgetting, t *task, retries int) {
	t.pool.run(func() {
		err := t.attempt(c.ctx, func(ctx context.Context) error { return c.deleteLog(ctx, f.id, f.since) })
		if c.ctx.Err() != nil {
			return
		}
		if err != nil {
			c.failed(f.id, t.what, err)
			c.o.Env.Clock.AfterFunc(backoff.Delay(c.o.RetryPause, c.o.LongestPause, retries), func() { c.forget(f, t, retries+1) })
			return
		}
		c.mu.Lock()
		waiting := f.waiting
		delete(c.forgets, f.id)
		c.mu.Unlock()
		for _, l := range waiting {
			l.startMachine()
		}
	})
}

// topicDeleted is the epoch that callers pass to Forget for a log that no longer exists.
const topicDeleted kafkaproto.LeaderEpoch = math.MaxInt32

// deleteLog deletes a log's objects, or schedules their deletion. The first matching case applies:
//
//   - A later leader has written the manifest, so tiering was enabled again. Nothing is deleted.
//   - The cluster has backups, whose restore points reference the objects. They are only dropped. If the manifest is
//     missing or unreadable, only the manifest is deleted.
//   - Tiering was disabled before Options.KeepUntil, perhaps only by older metadata. The objects are only dropped.
//   - No delay is required, or there is no readable manifest. Everything is deleted now.
//   - The topic was deleted. Everything is deleted after Options.DeleteDelay, unless the manifest has changed by then.
//   - Tiering was disabled. The objects are dropped now, so that a later leader starts with an empty manifest, and are
//     deleted after the delay.
func (c *Carrier) deleteLog(ctx context.Context, id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch) error {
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
	if err == nil && m.Epoch > since {
		return nil
	}
	quarantined := false
	if err == nil && since != topicDeleted {
		now, err := c.storeTime(ctx)
		if err != nil {
			return err
		}
		quarantined = c.quarantineLeft(now) > 0
	}
	switch {
	case err == nil && (c.o.BackedUp || quarantined):
		return c.dropAll(m, version, since)
	case c.o.BackedUp:
		return c.o.Store.Delete(c.ctx, c.path(id, tier.ManifestName))
	case err != nil || !c.o.DelayForget || c.o.DeleteDelay == 0:
		return c.purge(ctx, id, since)
	case since == topicDeleted:
		c.afterDeleteDelay(id, func() error {
			if _, now, err := c.get(c.ctx, id, tier.ManifestName); err != nil || now != version {
				return err // a new mirror may use the same ID
			}
			return c.purge(c.ctx, id, since)
		})
		return nil
	}
	if err := c.dropAll(m, version, since); err != nil {
		return err
	}
	droppedAt, err := c.storeTime(ctx)
	if err != nil {
		return err
	}
	c.afterDeleteDelay(id, func() error { // the timer has measured the delay, whatever the store's clock has done
		return c.deleteDropped(c.ctx, c.path(id, tier.ManifestName), droppedAt+kafkaproto.Timestamp(c.o.DeleteDelay.Milliseconds()))
	})
	return nil
}

// maxDeleteAttempts outlasts a weekend with the default delay, during which the deletions may wait for a clone's conflict.
const maxDeleteAttempts = 72

// afterDeleteDelay attempts a deletion after each further delay. If that keeps failing, or the node stops first, Sweep deletes the objects.
func (c *Carrier) afterDeleteDelay(id kafkaproto.TopicPartition, remove func() error) {
	attempts := 0
	var attempt func()
	attempt = func() {
		c.metadataWorkers.run(func() {
			err := remove()
			if err == nil || c.ctx.Err() != nil {
				return
			}
			if c.o.Events.Failed != nil {
				c.o.Events.Failed(id, "delete the log", err)
			}
			attempts++
			if attempts < maxDeleteAttempts {
				c.o.Env.Clock.AfterFunc(max(c.o.DeleteDelay, time.Minute), attempt)
			}
		})
	}
	c.o.Env.Clock.AfterFunc(c.o.DeleteDelay, attempt)
}

// purge deletes a log's manifest, and its objects up to the leader epoch since. The manifest goes first, so that it
// never references a missing object.
func (c *Carrier) purge(ctx context.Context, id kafkaproto.TopicPartition, since kafkaproto.LeaderEpoch) error {
	if err := c.o.Store.Delete(ctx, c.path(id, tier.ManifestName)); err != nil {
		return err
	}
	prefix := c.path(id, "")
	return c.deleteListed(ctx, prefix, func(key string) bool {
		name, ok := tier.ParseName(strings.TrimPrefix(key, prefix))
		return ok && name.Epoch <= since
	})
}

// dropAll drops all objects and pages of a manifest. The next leader deletes them if the log is tiered again; otherwise
// Sweep does.
func (c *Carrier) dropAll(m *tier.Manifest, version objstore.Version, epoch kafkaproto.LeaderEpoch) error {
	objects, err := m.LoadObjects(c.lineage.Reader(c.ctx, c.o.Store))
	if err != nil {
		return err
	}
	for _, p := range m.Pages {
		objects = append(objects, tier.Object{Name: p.Name, Next: p.Next, Size: p.Size})
	}
	now, err := c.storeTime(c.ctx)
	if err != nil {
		return err
	}
	empty := tier.Manifest{Log: m.Log, Incarnation: m.Incarnation, Epoch: epoch, Counter: m.Counter + 1, Start: m.Start, Dropped: m.Dropped}
	for _, o := range objects {
		empty.Dropped = append(empty.Dropped, tier.Dropped{Object: o, At: now})
	}
	_, err = c.o.Store.Put(c.ctx, c.path(m.Log, tier.ManifestName), bytes.NewReader(empty.Encode()), version)
	return err
}
