package remotelog

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// goneName is the name of a marker object below the prefix of a deleted topic. Its modification time records when Sweep
// first found the topic missing.
const goneName = "gone"

const (
	// afterPartitions sorts between the numbers of partitions and goneName.
	afterPartitions = "f"
	// skipAfter is the size of a page. A new listing would cost more than reading fewer names.
	skipAfter = 1000
	// maxSweepTime allows for objects that are written during a sweep.
	maxSweepTime = 24 * time.Hour
)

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
	age := func(o objstore.Object) time.Duration { return time.UnixMilli(int64(now)).Sub(o.Modified) }
	minAge := max(log.QuarantineTime, c.o.Quarantine, c.o.DeleteDelay)
	skew := time.Duration(now-c.wallTime()) * time.Millisecond
	expired := func(o objstore.Object) bool { return age(o)-monotime.Unconfirmed(age(o), skew, minAge) >= minAge }
	mayDelete := now >= c.deleteFrom(now)
	unmarked := map[string]bool{} // missing topics
	work := objstore.NewTransfers(ctx, 0)
	needsManifests := func(topic string) bool {
		id, ok := parseTopic(topic)
		return ok && exists(id) && (c.o.Tiered == nil || !c.o.Tiered(id))
	}
	for o, err := range c.listTopics(ctx, prefix, needsManifests) {
		work.Fail(err)
		if work.Err() != nil {
			break
		}
		topic, name, _ := strings.Cut(strings.TrimPrefix(o.Name, prefix), "/")
		id, ok := parseTopic(topic)
		inFuture := age(o) < -maxSweepTime // the store's clock was ahead
		switch missing := ok && !exists(id); {
		case missing && name == goneName: // it is listed after the topic's partitions
			delete(unmarked, topic)
			if expired(o) && mayDelete {
				work.Go(0, func(ctx context.Context) error { return c.deleteTopic(ctx, prefix+topic+"/") })
			} else if inFuture {
				work.Go(0, func(ctx context.Context) error { return c.markGone(ctx, o.Name, objstore.Any) })
			}
		case missing:
			unmarked[topic] = true
		case name == goneName:
			work.Go(0, func(ctx context.Context) error { return c.delete(ctx, o.Name) })
		case path.Base(name) == tier.ManifestName && needsManifests(topic) && (expired(o) || inFuture):
			work.Go(0, func(ctx context.Context) error { return c.deleteDropped(ctx, o.Name, now) })
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(unmarked)) {
		work.Go(0, func(ctx context.Context) error { return c.markGone(ctx, prefix+topic+"/"+goneName, objstore.Absent) })
	}
	return work.Wait()
}

func (c *Carrier) markGone(ctx context.Context, name string, replaces objstore.Version) error {
	_, err := c.o.Store.Put(ctx, name, strings.NewReader("x"), replaces)
	if errors.Is(err, objstore.ErrConflict) {
		return nil
	}
	return err
}

// listTopics lists the folder of all logs. Unless whole is true for a topic, it skips the topic's objects beyond the first skipAfter, and
// continues with its marker. So the cost depends on the number of topics, and not on their size.
func (c *Carrier) listTopics(ctx context.Context, prefix string, whole func(topic string) bool) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for after, skipped := "", true; skipped; {
			skipped = false
			current, count := "", 0
			for o, err := range c.list(ctx, prefix, after) {
				if !yield(o, err) {
					return
				}
				topic, _, _ := strings.Cut(strings.TrimPrefix(o.Name, prefix), "/")
				if topic != current {
					current, count = topic, 0
				}
				count++
				if end := prefix + topic + "/" + afterPartitions; count >= skipAfter && o.Name < end && !whole(topic) {
					after, skipped = end, true
					break
				}
			}
		}
	}
}

// deleteTopic deletes all objects below a topic's prefix. The marker goes last, so that the next Sweep continues after a failure.
func (c *Carrier) deleteTopic(ctx context.Context, prefix string) error {
	if err := c.deleteListed(ctx, prefix, func(name string) bool { return name != prefix+goneName }); err != nil {
		return err
	}
	return c.o.Store.Delete(ctx, prefix+goneName)
}

func (c *Carrier) deleteListed(ctx context.Context, prefix string, matches func(name string) bool) error {
	deletions := objstore.NewTransfers(ctx, 0)
	for o, err := range c.list(ctx, prefix, "") {
		deletions.Fail(err)
		if deletions.Err() != nil {
			break
		}
		if matches(o.Name) {
			deletions.Go(0, func(ctx context.Context) error { return c.delete(ctx, o.Name) })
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
// were dropped. now is by the store's clock.
func (c *Carrier) deleteDropped(ctx context.Context, manifest string, now kafkaproto.Timestamp) error {
	var data bytes.Buffer
	current, err := c.o.Store.Get(ctx, manifest, 0, -1, &data)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	m, _ := tier.DecodeManifest(data.Bytes()) // Verify reports corrupt manifests
	isRecent := func(d tier.Dropped) bool { return int64(now-d.At) < c.o.DeleteDelay.Milliseconds() }
	if m == nil || m.Next() > 0 || len(m.Dropped) == 0 || now < c.deleteFrom(now) || slices.ContainsFunc(m.Dropped, isRecent) {
		return nil
	}
	err = objstore.Each(ctx, slices.Values(m.Dropped), func(ctx context.Context, d tier.Dropped) error {
		return c.deleteDroppedEntry(ctx, m.Log, d, new(Traffic))
	})
	if err != nil {
		return err
	}
	m.Dropped = nil // releases inherited objects too; Counter stays, because it identifies a leader's writes
	_, err = c.o.Store.Put(ctx, manifest, bytes.NewReader(m.Encode()), current.Version)
	return err
}

func parseTopic(name string) (id kafkaproto.TopicID, ok bool) {
	b, err := hex.DecodeString(name)
	copy(id[:], b)
	return id, err == nil && len(b) == len(id)
}
