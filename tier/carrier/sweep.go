package carrier

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/timeline"
)

// goneName is a note that a topic does not exist any more, below its prefix. It says since when that is known.
const goneName = "gone"

// Sweep deletes what the store has of topics that do not exist any more. Mostly the leaders of their partitions have done that; one that was down then has
// not. A topic is noted first, and deleted by the first Sweep after log.QuarantineTime, as logs are that the metadata does not know: it may be the metadata
// that is gone. If Options.DeleteDelay is longer, that counts: a restore may need the topic. One node of the cluster calls it now and then.
func (c *Carrier) Sweep(ctx context.Context, exists func(kafkaproto.TopicID) bool) error {
	now, err := c.storeTime(ctx)
	if err != nil {
		return err
	}
	prefix := c.lineage[0] + "/log/"
	last, goes := "", false // the topic of the object before, and whether it is deleted
	for o, err := range c.o.Store.List(ctx, prefix) {
		if err != nil {
			return err
		}
		topic, rest, _ := strings.Cut(strings.TrimPrefix(o.Name, prefix), "/")
		if topic != last {
			if goes, err = c.isGone(ctx, prefix+topic+"/"+goneName, topic, now, exists); err != nil {
				return err
			}
			last = topic
		}
		if !goes && path.Base(rest) == tier.ManifestName && now.Sub(o.Modified) >= max(log.QuarantineTime, c.o.DeleteDelay) {
			if err := c.deleteDropped(ctx, o); err != nil {
				return err
			}
		}
		if goes || rest == goneName && known(topic, exists) {
			if err := c.o.Store.Delete(ctx, o.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// Sweep is Carrier.Sweep for a node without a Carrier, such as a dedicated controller.
func Sweep(ctx context.Context, o Options, exists func(kafkaproto.TopicID) bool) error {
	c := &Carrier{o: o, lineage: timeline.LineageOf(o.ClusterID, o.Timeline, nil)}
	return c.Sweep(ctx, exists)
}

// deleteDropped deletes the objects of a log whose tiering was disabled, once its manifest is older than the delete delay.
func (c *Carrier) deleteDropped(ctx context.Context, listed objstore.Object) error {
	var data bytes.Buffer
	current, err := c.o.Store.Get(ctx, listed.Name, 0, -1, &data)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	m, _ := tier.DecodeManifest(data.Bytes()) // Verify reports corrupt manifests
	if m == nil || m.Next() > 0 || len(m.Dropped) == 0 || int64(c.now()-m.Dropped[len(m.Dropped)-1].At) < c.o.DeleteDelay.Milliseconds() {
		return nil
	}
	for _, d := range m.Dropped {
		if err := c.o.Store.Delete(ctx, c.path(m.Log, d.Name.String())); err != nil {
			return err
		}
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

// isGone tells whether a topic has been noted for long enough. If it has not been noted at all, that is done now.
func (c *Carrier) isGone(ctx context.Context, note, topic string, now time.Time, exists func(kafkaproto.TopicID) bool) (bool, error) {
	if known(topic, exists) {
		return false, nil
	}
	for o, err := range c.o.Store.List(ctx, note) {
		return err == nil && now.Sub(o.Modified) >= max(log.QuarantineTime, c.o.DeleteDelay), err
	}
	_, err := c.o.Store.Put(ctx, note, strings.NewReader("x"), objstore.Absent)
	return false, err
}

// storeTime returns the time by the store's clock, which ages are measured by.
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
