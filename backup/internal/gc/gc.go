// Package gc deletes the objects of retired timelines, by mark and sweep over the manifests of their descendants.
//
// It never deletes from a timeline that is not retired, or an object that a descendant may need. The active controller calls CollectAncestors
// daily, and `streambus backup retire` calls Collect. Start with Collect.
package gc

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// LastActive returns when a timeline last wrote to the store. Releases without heartbeats show only in their objects, and a cluster that is
// in conflict only in its marker.
func LastActive(ctx context.Context, s *objstore.Store, d timeline.Descriptor) (time.Time, error) {
	last := d.Heartbeat
	for _, prefix := range []string{d.Root() + "/", timeline.WritersFolder + d.Root() + timeline.ConflictInfix} {
		for o, err := range s.List(ctx, prefix) {
			if err != nil {
				return last, err
			}
			if o.Modified.After(last) {
				last = o.Modified
			}
		}
	}
	return last, nil
}

// minSilence keeps a short backup retention from retiring a cluster that is only down for maintenance.
const minSilence = 24 * time.Hour

// CollectAncestors deletes the unreferenced objects of a timeline's retired ancestors. With retire it first retires those that have been silent
// for the backup retention, and returns their ids.
func CollectAncestors(ctx context.Context, s *objstore.Store, own timeline.Descriptor, retire bool) (retired []string, err error) {
	for _, root := range own.Lineage()[1:] {
		d, err := timeline.Read(ctx, s, root)
		if err != nil {
			return retired, err
		}
		silence := max(minSilence, time.Duration(max(own.RetentionMs, d.RetentionMs))*time.Millisecond)
		if retire && !d.Retired && own.Heartbeat.Sub(d.Heartbeat) >= silence {
			if d.Retired, err = superseded(ctx, s, d, own, silence); err == nil && d.Retired {
				err = timeline.Write(ctx, s, d)
			}
			if err != nil {
				return retired, err
			}
			if d.Retired {
				retired = append(retired, d.ID)
			}
		}
		if d.Retired {
			if _, err := Collect(ctx, s, d, func(int64) {}); err != nil {
				return retired, err
			}
		}
	}
	return retired, nil
}

// superseded reports whether an ancestor has been silent, and the own timeline has existed, for a duration. Without the second condition,
// restoring an old backup would delete that backup at once.
func superseded(ctx context.Context, s *objstore.Store, ancestor, own timeline.Descriptor, silence time.Duration) (bool, error) {
	for o, err := range s.List(ctx, timeline.BackupsFolder+own.Root()) {
		if err != nil || own.Heartbeat.Sub(o.Modified) < silence {
			return false, err
		}
		last, err := LastActive(ctx, s, ancestor)
		return err == nil && own.Heartbeat.Sub(last) >= silence, err
	}
	return false, nil
}

// Collected counts the objects of a retired timeline.
type Collected struct {
	Deleted int
	Kept    int // still referenced by a descendant
}

// Collect deletes the objects of a retired timeline, except the tiered and WAL objects that its descendants reference. It deletes nothing if a
// descendant's references cannot be read.
func Collect(ctx context.Context, s *objstore.Store, retired timeline.Descriptor, progress func(bytes int64)) (c Collected, err error) {
	var descendants []*references
	prefix := retired.Root() + "/"
	first := true
	deletions := objstore.NewTransfers(ctx, 0)
	for o, err := range s.List(ctx, prefix) {
		if err == nil && first {
			descendants, err = descendantsOf(ctx, s, retired)
			first = false
		}
		deletions.Fail(err)
		if deletions.Err() != nil {
			break
		}
		name := strings.TrimPrefix(o.Name, prefix)
		if slices.ContainsFunc(descendants, func(r *references) bool { return r.needs(name) }) {
			c.Kept++
			continue
		}
		deletions.GoInOrder(0, func(ctx context.Context) error { return s.Delete(ctx, o.Name) }, func() error {
			c.Deleted++
			progress(o.Size)
			return nil
		})
	}
	if err := deletions.Wait(); err != nil {
		return c, err
	}
	return c, s.Delete(ctx, timeline.BackupsFolder+retired.Root())
}

// references are the tiered and WAL objects that one timeline needs. Names are relative to a root.
type references struct {
	topics  map[string]bool // timeline.Descriptor.Tiered
	logs    map[string]bool // prefixes that have a complete manifest
	objects map[string]bool
	adding  sync.Mutex

	inheritsManifests bool
	walFrom           *uint32 // timeline.Descriptor.InheritsWALFrom
}

func (r *references) needs(name string) bool {
	if epoch, ok := diskless.EpochOf(name); ok {
		return r.walFrom != nil && epoch >= *r.walFrom
	}
	prefix, base := path.Split(name)
	_, isObject := tier.ParseName(base)
	inheritable := isObject || r.inheritsManifests && base == tier.ManifestName
	if !inheritable || !strings.HasPrefix(name, tier.LogFolder) {
		return false
	}
	topic, _, _ := strings.Cut(strings.TrimPrefix(name, tier.LogFolder), "/")
	return r.objects[name] || r.topics[topic] && !r.logs[prefix]
}

func descendantsOf(ctx context.Context, s *objstore.Store, ancestor timeline.Descriptor) (all []*references, err error) {
	roots, err := timeline.Roots(ctx, s, timeline.Folder, ancestor.Cluster)
	if err != nil {
		return nil, err
	}
	manifests := map[string][]string{} // log prefixes by root
	for _, root := range roots {
		manifests[root] = nil
	}
	for o, err := range s.List(ctx, ancestor.Cluster+".") { // also finds timelines that have lost their descriptor
		if err != nil {
			return nil, err
		}
		root, name, _ := strings.Cut(o.Name, "/")
		if prefix, base := path.Split(name); base == tier.ManifestName {
			manifests[root] = append(manifests[root], prefix)
		}
	}
	for root, prefixes := range manifests {
		d, err := timeline.Read(ctx, s, root)
		if err != nil {
			return nil, err
		}
		if d.Retired || !slices.Contains(d.Lineage()[1:], ancestor.Root()) {
			continue
		}
		r := &references{topics: map[string]bool{}, logs: map[string]bool{}, objects: map[string]bool{}, inheritsManifests: d.InheritsManifests}
		r.walFrom = d.InheritsWALFrom
		for _, topic := range d.Tiered {
			r.topics[topic] = true
		}
		err = objstore.Each(ctx, slices.Values(prefixes), func(ctx context.Context, prefix string) error {
			if err := r.add(ctx, s, d.Lineage(), prefix); err != nil {
				return fmt.Errorf("%s/%s%s: %w", root, prefix, tier.ManifestName, err)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

func (r *references) add(ctx context.Context, s *objstore.Store, l timeline.Lineage, prefix string) error {
	m, err := tier.LoadManifest(l.Own().Reader(ctx, s), prefix)
	if err != nil {
		return err
	}
	objects, err := m.LoadObjects(l.Reader(ctx, s))
	if err != nil {
		return err
	}
	dropped, err := remotelog.LoadDropped(ctx, s, l, m)
	if err != nil {
		return err
	}
	r.adding.Lock()
	defer r.adding.Unlock()
	r.logs[prefix] = len(dropped) == m.CountDropped()
	for _, o := range objects {
		r.objects[prefix+o.Name.String()] = true
	}
	for _, p := range m.Pages {
		r.objects[prefix+p.Name.String()] = true
	}
	for _, d := range dropped {
		r.objects[prefix+d.Name.String()] = true
	}
	return nil
}
