package backup

import (
	"bytes"
	"cmp"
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
	Newer   int // manifests and descriptors that were skipped, because the destination has a later version
}

// ErrDestinationNewer reports that Copy has copied everything except the objects in Copied.Newer.
var ErrDestinationNewer = errors.New("the destination has a newer version")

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
	firstNewer string
}

// Copy copies the new tiered objects, WAL objects and backups of a store to another one. An object is copied after those that it refers to, so the copy is
// consistent at any moment. Nothing in the destination is deleted, retired, or replaced with an older version, so a cluster may be using it.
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
		case strings.Contains(o.Name, dataFolder), strings.Contains(o.Name, metadataFolder), strings.Contains(o.Name, "/"+timeline.WALFolder),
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
	if len(c.mismatches) == 0 && c.found.Newer > 0 {
		return c.found, fmt.Errorf("%w of %d objects, such as %s; all others were copied", ErrDestinationNewer, c.found.Newer, c.firstNewer)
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
	if root, ok := strings.CutPrefix(name, timeline.Folder); ok && c.destinationHas(root) {
		if data, err = withoutRetirement(data); err != nil {
			c.mismatches = append(c.mismatches, fmt.Errorf("%s in %s: %w", name, c.from, err))
			return nil
		}
	}
	if err := c.replace(name, data); !errors.Is(err, objstore.ErrConflict) {
		return err
	}
	return c.replace(name, data) // a cluster or another copy has just written it
}

// destinationHas reports whether the destination had a timeline's backup or manifests. Without them, a retired timeline is only the objects
// that its descendants have inherited, and stays retired.
func (c *copying) destinationHas(root string) bool {
	for name := range c.there {
		if rest, ok := strings.CutPrefix(name, root); ok && (strings.HasPrefix(rest, folder) ||
			strings.HasPrefix(rest, "/") && path.Base(rest) == tier.ManifestName) {
			return true
		}
	}
	return false
}

// withoutRetirement clears the flag in an encoded descriptor. It keeps the fields of later releases.
func withoutRetirement(descriptor []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(descriptor, &fields); err != nil || fields["retired"] == nil {
		return descriptor, err
	}
	delete(fields, "retired")
	return json.Marshal(fields)
}

// replace writes a mutable object, unless the destination has the same or a later version.
func (c *copying) replace(name string, data []byte) error {
	var old bytes.Buffer
	o, err := c.to.Get(c.ctx, name, 0, -1, &old)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		o.Version = objstore.Absent
	case err != nil:
		return err
	case bytes.Equal(old.Bytes(), data):
		c.found.Present++
		return nil
	}
	if err := checkReplacement(old.Bytes(), data); errors.Is(err, ErrDestinationNewer) {
		c.found.Newer++
		c.firstNewer = cmp.Or(c.firstNewer, name)
		return nil
	} else if err != nil {
		c.mismatches = append(c.mismatches, fmt.Errorf("%s is not copied from %s to %s: %w", name, c.from, c.to, err))
		return nil
	}
	if _, err := c.to.Put(c.ctx, name, bytes.NewReader(data), o.Version); err != nil {
		return err
	}
	c.count(len(data))
	return nil
}

// checkReplacement protects a manifest or descriptor in the destination, which may be a live cluster's store.
func checkReplacement(old, next []byte) error {
	var was, is timeline.Descriptor
	if json.Unmarshal(old, &was) == nil && json.Unmarshal(next, &is) == nil && was.Heartbeat.After(is.Heartbeat) {
		return ErrDestinationNewer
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
		return ErrDestinationNewer
	}
	return nil
}

func read(ctx context.Context, s *objstore.Store, name string) ([]byte, error) {
	var data bytes.Buffer
	_, err := s.Get(ctx, name, 0, -1, &data)
	return data.Bytes(), err
}
