package carrier

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/timeline"
)

// goneName is the name of a marker object below the prefix of a deleted topic. Its modification time records when Sweep
// first found the topic missing.
const goneName = "gone"

// Sweep deletes the tiered data of topics that no longer exist. Partition leaders normally do that with Forget, but a
// leader that was down at the time has not. One node of the cluster calls Sweep periodically.
//
// A topic may seem deleted only because the metadata was lost. Sweep therefore first writes a marker, and deletes the
// data once the marker is older than log.QuarantineTime, as is done with local logs that the metadata does not list. If
// Options.Quarantine or Options.DeleteDelay, which covers restores, is longer, it applies instead. If the topic reappears,
// Sweep removes the marker.
func (c *Carrier) Sweep(ctx context.Context, exists func(kafkaproto.TopicID) bool) error {
	now, err := c.storeTime(ctx)
	if err != nil {
		return err
	}
	prefix := c.lineage[0] + "/" + tier.LogFolder
	isOld := func(o objstore.Object) bool {
		return now.Sub(o.Modified) >= max(log.QuarantineTime, c.o.Quarantine, c.o.DeleteDelay)
	}
	unmarked := map[string]bool{} // missing topics
	work := objstore.NewTransfers(ctx, 0)
	for o, err := range c.o.Store.List(ctx, prefix) {
		work.Fail(err)
		if work.Err() != nil {
			break
		}
		topic, name, _ := strings.Cut(strings.TrimPrefix(o.Name, prefix), "/")
		switch missing := !known(topic, exists); {
		case missing && name == goneName: // it is listed after the topic's partitions
			delete(unmarked, topic)
			if isOld(o) {
				work.Go(0, func(ctx context.Context) error { return c.deleteTopic(ctx, prefix+topic+"/") })
			}
		case missing:
			unmarked[topic] = true
		case name == goneName:
			work.Go(0, func(ctx context.Context) error { return c.o.Store.Delete(ctx, o.Name) })
		case path.Base(name) == tier.ManifestName && isOld(o):
			work.Go(0, func(ctx context.Context) error { return c.deleteDropped(ctx, o) })
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(unmarked)) {
		work.Go(0, func(ctx context.Context) error {
			_, err := c.o.Store.Put(ctx, prefix+topic+"/"+goneName, strings.NewReader("x"), objstore.Absent)
			if errors.Is(err, objstore.ErrConflict) {
				return nil
			}
			return err
		})
	}
	return work.Wait()
}

// deleteTopic deletes all objects below a topic's prefix. The marker goes last, so that the next Sweep continues after a failure.
func (c *Carrier) deleteTopic(ctx context.Context, prefix string) error {
	if c.now() < c.deleteFrom() {
		return nil
	}
	if err := c.deleteListed(ctx, prefix, func(name string) bool { return name != prefix+goneName }); err != nil {
		return err
	}
	return c.o.Store.Delete(ctx, prefix+goneName)
}

func (c *Carrier) deleteListed(ctx context.Context, prefix string, matches func(name string) bool) error {
	deletions := objstore.NewTransfers(ctx, 0)
	for o, err := range c.o.Store.List(ctx, prefix) {
		deletions.Fail(err)
		if deletions.Err() != nil {
			break
		}
		if matches(o.Name) {
			deletions.Go(0, func(ctx context.Context) error { return c.o.Store.Delete(ctx, o.Name) })
		}
	}
	return deletions.Wait()
}

// Protect keeps Sweep from deleting topics of which this node has quarantined logs, by removing their markers. It must be repeated within
// log.QuarantineTime.
func (c *Carrier) Protect(ctx context.Context, topics []kafkaproto.TopicID) error {
	return objstore.Each(ctx, slices.Values(topics), func(ctx context.Context, id kafkaproto.TopicID) error {
		return c.deleteListed(ctx, generationsPrefix(c.lineage[0], id), func(name string) bool { return path.Base(name) == goneName })
	})
}

// generationsPrefix returns the prefix that all generations of a topic share (see timeline.StorageID).
func generationsPrefix(root string, id kafkaproto.TopicID) string {
	return root + "/" + tier.LogFolder + hex.EncodeToString(id[:8])
}

// Sweep is Carrier.Sweep for a node without a Carrier, such as a dedicated controller.
func Sweep(ctx context.Context, o Options, exists func(kafkaproto.TopicID) bool) error {
	c := &Carrier{o: o, lineage: timeline.LineageOf(o.ClusterID, o.Timeline, nil)}
	return c.Sweep(ctx, exists)
}

// deleteDropped deletes the objects of a log whose tiering was disabled, once the delete delay has passed since they
// were dropped.
func (c *Carrier) deleteDropped(ctx context.Context, listed objstore.Object) error {
	var data bytes.Buffer
	current, err := c.o.Store.Get(ctx, listed.Name, 0, -1, &data)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	m, _ := tier.DecodeManifest(data.Bytes()) // Verify reports corrupt manifests
	isRecent := func(d tier.Dropped) bool { return int64(c.now()-d.At) < c.o.DeleteDelay.Milliseconds() }
	if m == nil || m.Next() > 0 || len(m.Dropped) == 0 || c.now() < c.deleteFrom() || slices.ContainsFunc(m.Dropped, isRecent) {
		return nil
	}
	err = objstore.Each(ctx, slices.Values(m.Dropped), func(ctx context.Context, d tier.Dropped) error {
		return c.deleteDroppedEntry(ctx, m.Log, d, new(Traffic))
	})
	if err != nil {
		return err
	}
	m.Dropped = nil // releases inherited objects too; Counter stays, because it identifies a leader's writes
	_, err = c.o.Store.Put(ctx, listed.Name, bytes.NewReader(m.Encode()), current.Version)
	return err
}

func known(topic string, exists func(kafkaproto.TopicID) bool) bool {
	var id kafkaproto.TopicID
	n, err := hex.Decode(id[:], []byte(topic))
	return err != nil || n != len(id) || exists(id)
}

// storeTime returns the time by the store's clock, against which the ages of objects are measured. It writes and lists
// a temporary object to get it.
func (c *Carrier) storeTime(ctx context.Context) (now time.Time, err error) {
	name := fmt.Sprintf("%s/time-%016x", c.lineage[0], c.o.Env.Rand.Uint64())
	if _, err := c.o.Store.Put(ctx, name, strings.NewReader("x"), objstore.Absent); err != nil {
		return now, err
	}
	for o, err := range c.o.Store.List(ctx, name) {
		if err != nil {
			return now, err
		}
		now = o.Modified
	}
	return now, c.o.Store.Delete(ctx, name)
}
