package diskless

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// SalvageOptions select the records of a Salvage. Cluster and Timeline may be empty if only one timeline has the topic.
type SalvageOptions struct {
	Cluster, Timeline string
	Topic             kafkaproto.TopicID
	Since             time.Time         // omits the objects that were uploaded earlier
	Progress          func(bytes int64) // receives the sizes of the objects that OpenSalvage has searched
}

// Salvage is a topic's records in WAL objects, for when no log has their references any more. Only the log knew which batches were
// committed, so they include aborted, rejected and repeated ones. It only reads the store.
type Salvage struct {
	Partitions int      // one more than the highest that has records
	Omitted    int      // objects from before SalvageOptions.Since
	Unsearched int      // objects that have no index
	Corrupt    []string // objects that were skipped, and may have records of the topic

	store   *objstore.Store
	topic   kafkaproto.TopicID
	objects []salvagedObject
	deleted int // objects that were listed, but gone at their download
}

// salvagedObject is a WAL object with batches of the topic.
type salvagedObject struct {
	objstore.Object
	closedAt time.Time
	sum      [sha256.Size]byte // equal for the attempts of one upload
}

// OpenSalvage downloads the WAL objects to find those of a topic, and their order.
func OpenSalvage(ctx context.Context, store *objstore.Store, o SalvageOptions) (*Salvage, error) {
	roots, err := timeline.Roots(ctx, store, timeline.Folder, o.Cluster)
	if err != nil {
		return nil, err
	}
	roots = slices.DeleteFunc(roots, func(root string) bool {
		_, id := timeline.ParseRoot(root)
		return o.Timeline != "" && id != o.Timeline
	})
	if len(roots) == 0 {
		return nil, fmt.Errorf("%s has no matching timeline: check the URL, --cluster and --timeline", store)
	}
	s := &Salvage{store: store, topic: o.Topic}
	for _, root := range roots {
		before := len(s.objects)
		if err := s.search(ctx, root, o); err != nil {
			return nil, err
		}
		if before > 0 && len(s.objects) > before {
			return nil, fmt.Errorf("both %s and another timeline have the topic: choose one with --cluster and --timeline", root)
		}
	}
	if len(s.objects) == 0 {
		return nil, fmt.Errorf("no WAL object in %s names topic %s; %d are corrupt, %d omitted by --since, and %d from releases before 0.7.0, which name no topics",
			store, o.Topic, len(s.Corrupt), s.Omitted, s.Unsearched)
	}
	slices.SortFunc(s.objects, func(a, b salvagedObject) int {
		return cmp.Or(a.closedAt.Compare(b.closedAt), bytes.Compare(a.sum[:], b.sum[:]))
	})
	s.objects = slices.CompactFunc(s.objects, func(a, b salvagedObject) bool { return a.sum == b.sum })
	return s, nil
}

func (s *Salvage) search(ctx context.Context, root string, o SalvageOptions) error {
	downloads := objstore.NewTransfers(ctx, resources.CommandTransfers())
	for object, err := range s.store.List(ctx, root+"/"+timeline.WALFolder) {
		downloads.Fail(err)
		if downloads.Err() != nil {
			break
		}
		if object.Modified.Before(o.Since.Truncate(time.Second)) { // some stores report whole seconds
			s.Omitted++
			continue
		}
		s.download(downloads, object, func(data []byte) error {
			o.Progress(object.Size)
			entries, closedAt, err := s.entriesOf(data)
			if err == nil && closedAt.IsZero() && len(data) > len(objectHeader) {
				s.Unsearched++
			}
			if err != nil {
				s.Corrupt = append(s.Corrupt, object.Name)
				return nil
			}
			for _, e := range entries {
				s.Partitions = max(s.Partitions, int(e.log.Partition)+1)
			}
			if len(entries) > 0 {
				s.objects = append(s.objects, salvagedObject{object, closedAt, sha256.Sum256(data)})
			}
			return nil
		})
	}
	return downloads.Wait()
}

// entriesOf is readIndex for only the topic.
func (s *Salvage) entriesOf(data []byte) ([]entry, time.Time, error) {
	entries, closedAt, err := readIndex(data)
	return slices.DeleteFunc(entries, func(e entry) bool { return e.log.Topic != s.topic }), closedAt, err
}

// download arranges that use receives an object, unless it has been deleted.
func (s *Salvage) download(downloads *objstore.Transfers, o objstore.Object, use func(data []byte) error) {
	var data bytes.Buffer
	var err error
	downloads.GoInOrder(o.Size, func(ctx context.Context) error {
		data.Grow(int(o.Size) + bytes.MinRead)
		_, err = s.store.Get(ctx, o.Name, 0, -1, &data)
		return nil
	}, func() error {
		if errors.Is(err, objstore.ErrNotFound) {
			s.deleted++
			return nil
		}
		if err == nil {
			err = use(data.Bytes())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", o.Name, err)
		}
		return nil
	})
}

// Read calls emit with the records, in the order of their uploads. Their offsets are meaningless. It returns the number of objects
// that were deleted since their listing.
func (s *Salvage) Read(ctx context.Context, emit func(partition int32, r kafkaproto.Record) error) (deleted int, err error) {
	downloads := objstore.NewTransfers(ctx, resources.CommandTransfers())
	for _, o := range s.objects {
		s.download(downloads, o.Object, func(data []byte) error { return s.emitRecords(data, emit) })
	}
	err = downloads.Wait()
	return s.deleted, err
}

func (s *Salvage) emitRecords(data []byte, emit func(int32, kafkaproto.Record) error) error {
	entries, _, err := s.entriesOf(data)
	if err != nil {
		return err
	}
	for _, e := range entries {
		for b := range kafkaproto.Batches(data[e.from:e.to]) {
			if b.IsControl() {
				continue
			}
			if err := kafkaproto.Records(b, func(r kafkaproto.Record) error { return emit(int32(e.log.Partition), r) }); err != nil {
				return err
			}
		}
	}
	return nil
}
