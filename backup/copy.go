package backup

import (
	"bytes"
	"context"
	"errors"
	"path"
	"strings"

	"github.com/streambus/streambus/internal/timeline"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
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
}

// Copy brings what is new in a store to another one: what tiered topics have there, and the backups. What an object refers to is copied before it, so that
// the copy is whole at any moment. Nothing is deleted.
func Copy(ctx context.Context, from, to *objstore.Store, done func(bytes int64)) (Copied, error) {
	c := &copying{ctx: ctx, from: from, to: to, there: map[string]int64{}, handled: map[string]bool{}, done: done}
	for o, err := range to.List(ctx, "") {
		if err != nil {
			return c.found, err
		}
		c.there[o.Name] = o.Size
	}
	var last []string // chunks that end a round, metadata, and what names clusters
	for o, err := range from.List(ctx, "") {
		if err != nil {
			return c.found, err
		}
		switch {
		case path.Base(o.Name) == tier.ManifestName:
			err = c.mutable(o.Name)
		case strings.HasSuffix(o.Name, lastSuffix), strings.Contains(o.Name, metadataFolder), strings.HasPrefix(o.Name, clustersFolder):
			last = append(last, o.Name)
		case strings.HasPrefix(o.Name, timeline.Folder):
			err = c.mutable(o.Name)
		case strings.Contains(o.Name, dataFolder), strings.Contains(o.Name, "/"+tier.LogFolder): // retired timelines have no manifests
			err = c.object(o.Name)
		}
		if err != nil {
			return c.found, err
		}
	}
	for _, name := range last {
		if err := c.object(name); err != nil {
			return c.found, err
		}
	}
	return c.found, nil
}

// object copies an object that never changes. One that was deleted meanwhile is left out.
func (c *copying) object(name string) error {
	if c.handled[name] {
		return nil
	}
	c.handled[name] = true
	if _, ok := c.there[name]; ok {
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
			err = c.object(o.Name)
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
		replaces = o.Version
	}
	if _, err := c.to.Put(c.ctx, name, bytes.NewReader(data), replaces); err != nil {
		return err
	}
	c.count(len(data))
	return nil
}

func read(ctx context.Context, s *objstore.Store, name string) ([]byte, error) {
	var data bytes.Buffer
	_, err := s.Get(ctx, name, 0, -1, &data)
	return data.Bytes(), err
}
