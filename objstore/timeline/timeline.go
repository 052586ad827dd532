// Package timeline separates the histories of a cluster in an object store.
//
// A restore or a clone produces a cluster with the same cluster ID, topic IDs and leader epochs as the original, but
// with different records from some offset on. Leader epochs cannot fence one from the other, so under a shared prefix
// they would truncate each other's manifests and delete each other's objects. Each history is therefore a timeline, as
// in PostgreSQL, with its own root prefix.
//
// A cluster writes and deletes only below its own root. Its manifests may also reference objects that it has inherited
// from an ancestor, so a fork copies no objects. Object names are unique, so an entry does not record its root: a
// reader tries its own root and then each ancestor's (see Lineage). The one exception is package gc, which deletes the
// unreferenced objects of retired timelines.
//
// For example, cluster C has tiered offsets 0-299 and is restored to a point at which the log ended at offset 200. The
// restored cluster gets timeline T:
//
//	C/log/TOPIC/0/     objects 0-99, 100-199, 200-299; the old manifest
//	C.T/log/TOPIC/0/   a new object 200-279; a manifest with 0-99, 100-199, 200-279
//
// A read of offset 150 misses below C.T and finds the object below C. When retention drops that object, the restored
// cluster deletes the name only below C.T, so the original stays intact.
//
// A Descriptor records a timeline's ancestors. The writer token, which lets only one cluster write to a timeline, is
// not part of this package; objstore/tier/docs/format describes it. Read timeline.go first.
package timeline

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// Initial is controller.InitialTimeline. Its root is the bare cluster id.
const Initial = "initial"

// Root returns the prefix of a timeline's objects, without a trailing slash.
func Root(cluster, id string) string {
	if id == "" || id == Initial {
		return cluster
	}
	return cluster + "." + id
}

var rootPattern = regexp.MustCompile(`^(.+)\.([0-9a-f]{16})$`)

// ParseRoot is the inverse of Root.
func ParseRoot(root string) (cluster, id string) {
	if m := rootPattern.FindStringSubmatch(root); m != nil {
		return m[1], m[2]
	}
	return root, Initial
}

// Lineage is the root of a timeline, followed by those of its ancestors.
type Lineage []string

// LineageOf returns the roots that a timeline reads.
func LineageOf(cluster, id string, ancestors []string) Lineage {
	l := Lineage{Root(cluster, id)}
	for _, a := range ancestors {
		l = append(l, Root(cluster, a))
	}
	return l
}

// Get reads an immutable object from the first root that has it, and returns the index of that root.
func (l Lineage) Get(ctx context.Context, s *objstore.Store, name string, from, length int64, w io.Writer) (o objstore.Object, root int, err error) {
	for root = range l {
		o, err = s.Get(ctx, l[root]+"/"+name, from, length, w)
		if !errors.Is(err, objstore.ErrNotFound) {
			break
		}
	}
	return o, root, err
}

// Own returns the lineage without its ancestors. A manifest describes only its own timeline, so manifests are read
// through Own.
func (l Lineage) Own() Lineage { return l[:1] }

// Reader returns a function that reads whole objects.
func (l Lineage) Reader(ctx context.Context, s *objstore.Store) func(name string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		var data bytes.Buffer
		_, _, err := l.Get(ctx, s, name, 0, -1, &data)
		return data.Bytes(), err
	}
}

// StorageID returns the ID under which a log is tiered. It differs from the log's own ID if the topic has a generation.
// A mirror topic that is deleted and copied again keeps its topic ID, and the generation keeps the objects of the two
// copies apart.
func StorageID(id kafkaproto.TopicPartition, generation uint64) kafkaproto.TopicPartition {
	binary.BigEndian.PutUint64(id.Topic[8:], binary.BigEndian.Uint64(id.Topic[8:])^generation)
	return id
}

// Folder holds one descriptor for each timeline, named by its root.
const Folder = "timelines/"

// BackupsFolder holds a marker for each timeline with a backup, written before its first round.
const BackupsFolder = "backups/"

// WritersFolder holds the writer token of each timeline, named by its root.
const WritersFolder = "writers/"

// ConflictInfix follows the name of a writer token in the markers of the clusters that have lost it, and still need the timeline's objects.
const ConflictInfix = "_conflict_"

// WALFolder holds the WAL objects of diskless topics, below the root of a timeline. Their names sort by upload epoch.
const WALFolder = "wal/"

// HeartbeatInterval is how often a running cluster rewrites its descriptor.
const HeartbeatInterval = time.Minute

const descriptorVersion = 1

// Descriptor describes a timeline to the other users of a store, such as restores and garbage collection.
type Descriptor struct {
	Version     int       `json:"version"`
	Cluster     string    `json:"cluster"`
	ID          string    `json:"id"`
	Ancestors   []string  `json:"ancestors,omitempty"` // parent first
	ForkedAt    time.Time `json:"forkedAt,omitzero"`
	Heartbeat   time.Time `json:"heartbeat"`
	RetentionMs int64     `json:"retentionMs"` // backup.retention.ms
	// Tiered lists the storage IDs of a restored cluster's tiered topics in hex, so that package gc can distinguish a
	// missing manifest from a deleted topic.
	Tiered  []string `json:"tiered,omitempty"`
	Retired bool     `json:"retired,omitempty"`
	// InheritsManifests is set after a fork without a restore. A log without a manifest then needs that of an ancestor.
	InheritsManifests bool `json:"inheritsManifests,omitempty"`
	// TakingOver is set from a take-over until the timeline's first heartbeat. The parent's last rounds are those of another cluster.
	TakingOver bool `json:"takingOver,omitempty"`
	// InheritsWALFrom is the oldest upload epoch of the ancestors' WAL objects that diskless logs may reference. It is nil if they
	// reference none, as after a restore.
	InheritsWALFrom *uint32 `json:"inheritsWalFrom,omitempty"`
}

// Root returns the prefix of the timeline's objects.
func (d Descriptor) Root() string { return Root(d.Cluster, d.ID) }

// Lineage returns the roots that the timeline reads.
func (d Descriptor) Lineage() Lineage { return LineageOf(d.Cluster, d.ID, d.Ancestors) }

// ErrDescriptor reports a missing or invalid descriptor.
var ErrDescriptor = errors.New("unusable timeline descriptor")

// Read returns the descriptor of a root. An initial timeline needs none. Cluster and ID are set even after an error.
func Read(ctx context.Context, s *objstore.Store, root string) (Descriptor, error) {
	var bare, d Descriptor
	bare.Cluster, bare.ID = ParseRoot(root)
	var data bytes.Buffer
	_, err := s.Get(ctx, Folder+root, 0, -1, &data)
	switch missing := errors.Is(err, objstore.ErrNotFound); {
	case missing && bare.ID == Initial:
		return bare, nil
	case missing:
		return bare, fmt.Errorf("%s%s: %w: it is missing", Folder, root, ErrDescriptor)
	case err != nil:
		return bare, err
	case json.Unmarshal(data.Bytes(), &d) != nil || d.Version != descriptorVersion || d.Root() != root:
		return bare, fmt.Errorf("%s%s: %w: it is corrupt, or from a newer release", Folder, root, ErrDescriptor)
	}
	return d, nil
}

// Write creates or replaces a descriptor.
func Write(ctx context.Context, s *objstore.Store, d Descriptor) error {
	d.Version = descriptorVersion
	data, err := json.Marshal(d)
	if err != nil {
		return err
	}
	old, err := s.Get(ctx, Folder+d.Root(), 0, -1, io.Discard)
	if errors.Is(err, objstore.ErrNotFound) {
		old.Version = objstore.Absent
	} else if err != nil {
		return err
	}
	_, err = s.Put(ctx, Folder+d.Root(), bytes.NewReader(data), old.Version)
	return err
}

// Roots lists the roots that have an entry in a folder. An empty cluster matches all.
func Roots(ctx context.Context, s *objstore.Store, folder, cluster string) (roots []string, err error) {
	for o, err := range s.List(ctx, folder) {
		if err != nil {
			return nil, err
		}
		root := strings.TrimPrefix(o.Name, folder)
		if owner, _ := ParseRoot(root); cluster == "" || owner == cluster {
			roots = append(roots, root)
		}
	}
	return roots, nil
}

// LastWritten returns when the descriptor of a root was written, by the store's clock. While the cluster runs, that is at most
// HeartbeatInterval ago.
func LastWritten(ctx context.Context, s *objstore.Store, root string) (time.Time, error) {
	for o, err := range s.List(ctx, Folder+root) {
		if err != nil || o.Name == Folder+root {
			return o.Modified.Round(0), err
		}
	}
	return time.Time{}, fmt.Errorf("%s%s: %w: it is missing", Folder, root, ErrDescriptor)
}
