package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/timeline"
)

// Copied is what Copy has done.
type Copied struct {
	Objects int
	Bytes   int64
	Present int // objects that were there before
}

// copying copies what one store has to another.
type copying struct {
	ctx      context.Context
	from, to *objstore.Store
	there    map[string]int64 // what the other store has, with sizes
	handled  map[string]bool
	done     func(bytes int64)
	found    Copied
	// mismatches are reported at the end, so that one corrupt object does not hold up the rest.
	mismatches []error
}

// Copy brings what is new in a store to another one: what tiered topics have there, and the backups. What an object refers to is copied before it, so that
// the copy is whole at any moment. Nothing is deleted, and nothing is replaced with an older version.
func Copy(ctx context.Context, from, to *objstore.Store, done func(bytes int64)) (Copied, error) {
	c := &copying{ctx: ctx, from: from, to: to, there: map[string]int64{}, handled: map[string]bool{}, done: done}
	for o, err := range to.List(ctx, "") {
		if err != nil {
			return c.found, err
		}
		c.there[o.Name] = o.Size
	}
	var last []objstore.Object // chunks that end a round, and markers of backups
	empty := true
	for o, err := range from.List(ctx, "") {
		if err != nil {
			return c.found, err
		}
		switch {
		case path.Base(o.Name) == tier.ManifestName, strings.HasPrefix(o.Name, timeline.Folder), strings.HasPrefix(o.Name, timeline.MarkersFolder):
			err = c.mutable(o.Name)
		case strings.HasSuffix(o.Name, lastSuffix), strings.HasPrefix(o.Name, clustersFolder):
			last = append(last, o)
		case strings.Contains(o.Name, dataFolder), strings.Contains(o.Name, metadataFolder),
			strings.Contains(o.Name, "/"+tier.LogFolder): // retired timelines have no manifests
			err = c.object(o)
		default:
			continue
		}
		empty = false
		if err != nil {
			return c.found, err
		}
	}
	if empty {
		return c.found, fmt.Errorf("%s has no tiered topics and no backup: check the URL and the order of the arguments", from)
	}
	for _, o := range last {
		if err := c.object(o); err != nil {
			return c.found, err
		}
	}
	return c.found, errors.Join(c.mismatches...)
}

// object copies an object that never changes. One that was deleted meanwhile is left out.
func (c *copying) object(o objstore.Object) error {
	name := o.Name
	if c.handled[name] {
		return nil
	}
	c.handled[name] = true
	if size, ok := c.there[name]; ok {
		if size != o.Size {
			c.mismatches = append(c.mismatches, fmt.Errorf("%s has %d bytes in %s and %d in %s: verify both stores, and delete the corrupt object",
				name, o.Size, c.from, size, c.to))
		}
		c.found.Present++
		return nil
	}
	data, err := read(c.ctx, c.from, name)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	if err == nil {
		_, err = c.to.Put(c.ctx, name, bytes.NewReader(data), objstore.Absent)
	}
	if errors.Is(err, objstore.ErrConflict) {
		err = nil // another copy has just made it
	}
	c.count(len(data))
	return err
}

func (c *copying) count(bytes int) {
	c.found.Objects, c.found.Bytes = c.found.Objects+1, c.found.Bytes+int64(bytes)
	c.done(int64(bytes))
}

// mutable copies a timeline descriptor, or a manifest after the objects that it names. One that was deleted meanwhile is left out.
func (c *copying) mutable(name string) error {
	data, err := read(c.ctx, c.from, name)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	for o, err := range c.from.List(c.ctx, strings.TrimSuffix(name, tier.ManifestName)) {
		if err == nil && o.Name != name && path.Base(name) == tier.ManifestName {
			err = c.object(o)
		}
		if err != nil {
			return err
		}
	}
	replaces := objstore.Absent
	if _, ok := c.there[name]; ok {
		var old bytes.Buffer
		o, err := c.to.Get(c.ctx, name, 0, -1, &old)
		if err != nil {
			return err
		}
		if bytes.Equal(old.Bytes(), data) {
			c.found.Present++
			return nil
		}
		if err := checkReplacement(old.Bytes(), data); err != nil {
			return fmt.Errorf("%s is not copied from %s to %s: %w", name, c.from, c.to, err)
		}
		replaces = o.Version
	}
	if _, err := c.to.Put(c.ctx, name, bytes.NewReader(data), replaces); err != nil {
		return err
	}
	c.count(len(data))
	return nil
}

var errDestinationNewer = errors.New("the destination has a newer version; check the order of the arguments")

// checkReplacement protects a manifest or descriptor in the destination, which may be a live cluster's store if the arguments are swapped.
func checkReplacement(old, next []byte) error {
	var was, is timeline.Descriptor
	if json.Unmarshal(old, &was) == nil && json.Unmarshal(next, &is) == nil && was.Heartbeat.Sub(is.Heartbeat) > timeline.HeartbeatInterval {
		return errDestinationNewer
	}
	if have, err := tier.DecodeManifest(old); err == nil {
		return checkSuccessor(have, next)
	}
	return nil
}

func checkSuccessor(have *tier.Manifest, next []byte) error {
	m, err := tier.DecodeManifest(next)
	if err != nil {
		return err
	}
	// The counter restarts if tiering is disabled and enabled again, but the offsets then advance.
	if m.Epoch < have.Epoch || m.Epoch == have.Epoch && m.Counter < have.Counter && m.Start <= have.Start && (m.Next() <= have.Next() || have.Next() == 0) {
		return errDestinationNewer
	}
	return nil
}

func read(ctx context.Context, s *objstore.Store, name string) ([]byte, error) {
	var data bytes.Buffer
	_, err := s.Get(ctx, name, 0, -1, &data)
	return data.Bytes(), err
}
