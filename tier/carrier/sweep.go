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

// goneName is the name of a marker object below the prefix of a deleted topic. Its modification time records when Sweep
// first found the topic missing.
const goneName = "gone"

// Sweep deletes the tiered data of topics that no longer exist. Partition leaders normally do that with Forget, but a
// leader that was down at the time has not. One node of the cluster calls Sweep periodically.
//
// A topic may seem deleted only because the metadata was lost. Sweep therefore first writes a marker, and deletes the
// data once the marker is older than log.QuarantineTime, as is done with local logs that the metadata does not list. If
// Options.DeleteDelay is longer, it applies instead, because a restore may need the topic. If the topic reappears,
// Sweep removes the marker.
func (c *Carrier) Sweep(ctx context.Context, exists func(kafkaproto.TopicID) bool) error {
	now, err := c.storeTime(ctx)
	if err != nil {
		return err
	}
	prefix := c.lineage[0] + "/log/"
	last, expired := "", false // the previous object's topic, and whether it has expired
	for o, err := range c.o.Store.List(ctx, prefix) {
		if err != nil {
			return err
		}
		topic, name, _ := strings.Cut(strings.TrimPrefix(o.Name, prefix), "/")
		if topic != last {
			if expired, err = c.isGone(ctx, prefix+topic+"/"+goneName, topic, now, exists); err != nil {
				return err
			}
			last = topic
		}
		if !expired && path.Base(name) == tier.ManifestName && now.Sub(o.Modified) >= max(log.QuarantineTime, c.o.DeleteDelay) {
			if err := c.deleteDropped(ctx, o); err != nil {
				return err
			}
		}
		if expired || name == goneName && known(topic, exists) {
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

// deleteDropped deletes the objects of a log whose tiering was disabled, once the delete delay has passed since they
// were dropped.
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

// isGone reports whether a topic has been missing long enough to be deleted. It creates the marker of a missing topic
// that has none.
func (c *Carrier) isGone(ctx context.Context, marker, topic string, now time.Time, exists func(kafkaproto.TopicID) bool) (bool, error) {
	if known(topic, exists) {
		return false, nil
	}
	for o, err := range c.o.Store.List(ctx, marker) {
		return err == nil && now.Sub(o.Modified) >= max(log.QuarantineTime, c.o.DeleteDelay), err
	}
	_, err := c.o.Store.Put(ctx, marker, strings.NewReader("x"), objstore.Absent)
	return false, err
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
