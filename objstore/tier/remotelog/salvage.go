package remotelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// salvageBytes limits the objects that Salvage.Read holds in memory.
const salvageBytes = 256 << 20

// SalvageOptions select the records of a Salvage. Cluster and Timeline may be empty if only one timeline has the topic.
type SalvageOptions struct {
	Cluster, Timeline string
	Topic             kafkaproto.TopicID
	// Partitions is the number of the topic's partitions in the metadata. All tiered records of any others are salvaged.
	Partitions int
	// Since omits the objects that were dropped earlier.
	Since time.Time
}

// Salvage is the tiered records of a topic that are no longer part of its logs, but still in the store: those that an unclean election
// has displaced, and those that were deleted recently. It only reads the store.
type Salvage struct {
	Partitions int      // includes those that only the store has
	Omitted    int      // objects from before SalvageOptions.Since
	Corrupt    []string // objects that Read has skipped, wholly or in part

	store   *objstore.Store
	lineage timeline.Lineage
	parts   []salvagedPart
}

// salvagedPart is the records of an object from an offset on.
type salvagedPart struct {
	log     kafkaproto.TopicPartition
	object  tier.Object
	from    kafkaproto.Offset
	omitted bool
}

// OpenSalvage reads a topic's manifests.
func OpenSalvage(ctx context.Context, store *objstore.Store, o SalvageOptions) (*Salvage, error) {
	root, prefixes, err := findManifests(ctx, store, o)
	if err != nil {
		return nil, err
	}
	d, err := timeline.Read(ctx, store, root)
	if err != nil {
		return nil, err
	}
	s := &Salvage{Partitions: o.Partitions, store: store, lineage: d.Lineage()}
	reads := objstore.NewTransfers(ctx, 0)
	for _, prefix := range prefixes {
		var parts []salvagedPart
		reads.GoInOrder(0, func(ctx context.Context) (err error) {
			parts, err = s.partsOf(ctx, prefix, o)
			return err
		}, func() error {
			for _, part := range parts {
				s.Partitions = max(s.Partitions, int(part.log.Partition)+1)
				if part.omitted {
					s.Omitted++
				} else {
					s.parts = append(s.parts, part)
				}
			}
			return nil
		})
	}
	return s, reads.Wait()
}

// findManifests returns the root that has the topic, and the prefixes of its logs.
func findManifests(ctx context.Context, store *objstore.Store, o SalvageOptions) (found string, prefixes []string, err error) {
	roots, err := timeline.Roots(ctx, store, timeline.Folder, o.Cluster)
	if err != nil {
		return "", nil, err
	}
	for _, root := range roots {
		if _, id := timeline.ParseRoot(root); o.Timeline != "" && id != o.Timeline {
			continue
		}
		for object, err := range store.List(ctx, generationsPrefix(root, o.Topic)) {
			if err != nil {
				return "", nil, err
			}
			if found != "" && found != root {
				return "", nil, fmt.Errorf("both %s and %s have the topic: choose one with --cluster and --timeline", found, root)
			}
			found = root
			if prefix, name := path.Split(object.Name[len(root)+1:]); name == tier.ManifestName {
				prefixes = append(prefixes, prefix)
			}
		}
	}
	if len(prefixes) == 0 {
		return "", nil, fmt.Errorf("%s has no tiered records of topic %s: check the URL, --cluster and --timeline, or try --wal for a diskless topic", store, o.Topic)
	}
	return found, prefixes, nil
}

// partsOf returns a log's dropped objects, and the ends of those that a truncation has shortened, in offset order.
func (s *Salvage) partsOf(ctx context.Context, prefix string, options SalvageOptions) (parts []salvagedPart, err error) {
	m, err := tier.LoadManifest(s.lineage.Own().Reader(ctx, s.store), prefix)
	if err != nil {
		return nil, err
	}
	objects, err := m.LoadObjects(s.lineage.Reader(ctx, s.store))
	if err != nil {
		return nil, err
	}
	for i, o := range objects {
		if int(m.Log.Partition) >= options.Partitions {
			parts = append(parts, salvagedPart{log: m.Log, object: o, from: o.First})
			continue
		}
		if i+1 < len(objects) && objects[i+1].Epoch == o.Epoch { // only a new leader truncates
			continue
		}
		var data bytes.Buffer
		_, _, err := s.lineage.Get(ctx, s.store, prefix+o.Name.String(), 0, tier.HeaderSize, &data)
		if errors.Is(err, objstore.ErrNotFound) { // the audit reports it
			continue
		} else if err != nil {
			return nil, err
		}
		header, err := tier.DecodeHeader(data.Bytes())
		if err != nil {
			return nil, fmt.Errorf("%s%s: %w", prefix, o.Name, err)
		}
		if header.Next > o.Next {
			parts = append(parts, salvagedPart{log: m.Log, object: o, from: o.Next})
		}
	}
	dropped, err := LoadDropped(ctx, s.store, s.lineage, m)
	for _, d := range dropped {
		if !d.Page {
			parts = append(parts, salvagedPart{log: m.Log, object: d.Object, from: d.First, omitted: int64(d.At) < options.Since.UnixMilli()})
		}
	}
	slices.SortStableFunc(parts, func(a, b salvagedPart) int { return cmp.Compare(a.from, b.from) })
	return parts, err
}

// Read calls emit with the records that a read_committed consumer would have received. It returns the number of objects that had
// already been deleted.
func (s *Salvage) Read(ctx context.Context, emit func(partition int32, r kafkaproto.Record) error) (deleted int, err error) {
	downloads := objstore.NewTransfers(ctx, salvageBytes)
	for _, part := range s.parts {
		name := tier.LogPrefix(part.log) + part.object.Name.String()
		var data []byte
		var readErr error
		downloads.GoInOrder(int64(part.object.Size), func(ctx context.Context) error {
			data, readErr = s.lineage.Reader(ctx, s.store)(name)
			return nil
		}, func() error {
			if errors.Is(readErr, objstore.ErrNotFound) {
				deleted++
				return nil
			} else if readErr != nil {
				return readErr
			}
			intact, err := part.emitCommitted(data, emit)
			if !intact {
				s.Corrupt = append(s.Corrupt, name)
			}
			return err
		})
	}
	err = downloads.Wait()
	return deleted, err
}

// emitCommitted skips the records that it cannot read, and returns only the errors of emit.
func (p salvagedPart) emitCommitted(object []byte, emit func(int32, kafkaproto.Record) error) (intact bool, emitErr error) {
	batches, err := batchesOf(object)
	if err != nil {
		return false, nil
	}
	footer, err := tier.DecodeFooter(object[tier.HeaderSize+len(batches):])
	if err != nil {
		return false, nil
	}
	intact = true
	for b := range kafkaproto.Batches(batches) {
		aborted := b.IsTransactional() && slices.ContainsFunc(footer.Aborted, func(a tier.Aborted) bool {
			return a.Producer == b.ProducerID() && a.First <= b.BaseOffset() && b.BaseOffset() <= a.Last
		})
		if aborted || b.IsControl() || b.LastOffset() < p.from {
			continue
		}
		err := kafkaproto.Records(b, func(r kafkaproto.Record) error {
			emitErr = emit(int32(p.log.Partition), r)
			return emitErr
		})
		if emitErr != nil {
			break
		}
		intact = intact && err == nil
	}
	return intact, emitErr
}
