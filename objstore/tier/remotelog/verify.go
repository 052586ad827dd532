package remotelog

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// Verified is the result of Verify.
type Verified struct {
	Logs, Objects int
	Bytes         int64
	Unnamed       int      // unreferenced objects: orphans and dropped objects, which are deleted later
	WALObjects    []string // the names of those of diskless topics, for diskless.Verify
	Problems      []string // those of a timeline's objects begin with the object's name
}

// Verify checks that every log with objects has a manifest, and that every object in a manifest exists with the right
// size. With deep it also verifies the checksums of all objects. It calls read with the size of each object, to report
// progress. Verify changes nothing, and may run while the cluster does.
func Verify(ctx context.Context, s *objstore.Store, deep bool, read func(bytes int64)) (Verified, error) {
	v := verification{ctx: objstore.Bulk(ctx), s: s, deep: deep, read: read}
	logs := map[string]map[string]int64{} // object sizes by log prefix and name
	archived := archivedObjects{}
	for o, err := range s.List(ctx, "") {
		if err != nil {
			return v.found, err
		}
		archived.add(o)
		prefix, name := path.Split(o.Name)
		if strings.HasSuffix(prefix, "/"+timeline.WALFolder) {
			v.found.WALObjects = append(v.found.WALObjects, o.Name)
		}
		if _, ok := tier.ParseName(name); !ok && name != tier.ManifestName || !strings.Contains(prefix, "/"+tier.LogFolder) {
			continue
		}
		if logs[prefix] == nil {
			logs[prefix] = map[string]int64{}
		}
		logs[prefix][name] = o.Size
	}
	v.found.Problems = archived.problems()
	timelines := map[string]timeline.Descriptor{}
	manifests := objstore.NewTransfers(ctx, 0)
	v.objects = objstore.NewTransfers(ctx, resources.CommandTransfers())
	for prefix, sizes := range logs {
		root := prefix[:strings.LastIndex(prefix, "/"+tier.LogFolder)]
		d, ok := timelines[root]
		if !ok {
			var err error
			if d, err = timeline.Read(ctx, s, root); err != nil {
				v.problem("%v", err)
			}
			timelines[root] = d
		}
		if d.Retired {
			continue // its descendants check the objects that they reference
		}
		v.log(manifests, d.Lineage(), prefix[len(root)+1:], sizes)
	}
	_ = manifests.Wait() // errors are collected as problems
	_ = v.objects.Wait()
	slices.Sort(v.found.Problems)
	return v.found, ctx.Err()
}

type verification struct {
	ctx     context.Context
	s       *objstore.Store
	deep    bool
	read    func(int64)
	objects *objstore.Transfers

	mu    sync.Mutex
	found Verified
}

func (v *verification) problem(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Problems = append(v.found.Problems, fmt.Sprintf(format, args...))
}

// log starts to verify one log. sizes holds the objects that were listed below its prefix.
func (v *verification) log(manifests *objstore.Transfers, l timeline.Lineage, prefix string, sizes map[string]int64) {
	delete(sizes, tier.ManifestName)
	var m *tier.Manifest
	var objects []tier.Object
	manifests.GoInOrder(0, func(context.Context) error {
		m, objects = v.load(l, prefix, len(sizes))
		return nil
	}, func() error {
		if m != nil {
			v.startObjects(l, prefix, m, objects, sizes)
		}
		return nil
	})
}

// load returns a log's manifest and its objects, or nil.
func (v *verification) load(l timeline.Lineage, prefix string, listed int) (*tier.Manifest, []tier.Object) {
	m, err := tier.LoadManifest(l.Own().Reader(v.ctx, v.s), prefix)
	if errors.Is(err, objstore.ErrNotFound) {
		if listed > 0 {
			v.problem("%s/%s%s: it is missing, although %s has %d objects", l[0], prefix, tier.ManifestName, logName(prefix), listed)
		}
		return nil, nil
	}
	var objects []tier.Object
	if err == nil {
		objects, err = m.LoadObjects(l.Reader(v.ctx, v.s))
	}
	if err == nil && v.deep {
		m.Dropped, err = LoadDropped(v.ctx, v.s, l, m)
	}
	if err != nil {
		v.problem("%s/%s%s: %v", l[0], prefix, tier.ManifestName, err)
		return nil, nil
	}
	return m, objects
}

// start runs the check of an object concurrently with others.
func (v *verification) start(o *tier.Object, check func()) {
	var bytes int64
	if v.deep {
		bytes = int64(o.Size)
	}
	v.objects.Go(bytes, func(context.Context) error {
		check()
		return nil
	})
}

func (v *verification) startObjects(l timeline.Lineage, prefix string, m *tier.Manifest, objects []tier.Object, sizes map[string]int64) {
	for _, p := range m.Pages {
		delete(sizes, p.Name.String())
	}
	for _, o := range objects {
		size, listed := sizes[o.Name.String()]
		delete(sizes, o.Name.String())
		v.start(&o, func() { v.object(l, prefix, &o, size, listed) })
	}
	for _, d := range m.Dropped { // restore points may refer to them
		if !v.deep || d.Page {
			continue
		}
		v.start(&d.Object, func() {
			if err := v.content(l, prefix, &d.Object); err != nil && !errors.Is(err, objstore.ErrNotFound) {
				v.problem("%s/%s%s: %v", l[0], prefix, d.Name, err)
			}
		})
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Logs++
	v.found.Unnamed += len(sizes)
}

func (v *verification) object(l timeline.Lineage, prefix string, o *tier.Object, size int64, listed bool) {
	name := o.Name.String()
	var err error
	if !listed { // inherited, or uploaded after the listing
		var found objstore.Object
		found, _, err = l.Get(v.ctx, v.s, prefix+name, 0, 1, io.Discard)
		size = found.Size
	}
	if err == nil && size != int64(o.Size) {
		err = fmt.Errorf("size is %d bytes, expected %d", size, o.Size)
	}
	if err == nil && v.deep {
		err = v.content(l, prefix, o)
	}
	records := fmt.Sprintf("%s/%s%s: offsets %d to %d of %s", l[0], prefix, name, o.First, o.Next-1, logName(prefix))
	if errors.Is(err, objstore.ErrNotFound) {
		v.problem("%s are lost: there is no such object", records)
	} else if isRejection(err) {
		v.problem("%s cannot be read: %v", records, err)
	} else if err != nil {
		v.problem("%s are corrupt: %v", records, err)
	}
	v.read(int64(o.Size))
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Objects++
	v.found.Bytes += int64(o.Size)
}

// content downloads an object and verifies all its checksums.
func (v *verification) content(l timeline.Lineage, prefix string, o *tier.Object) error {
	var data bytes.Buffer
	data.Grow(int(o.Size) + bytes.MinRead)
	if _, _, err := l.Get(v.ctx, v.s, prefix+o.Name.String(), 0, -1, &data); err != nil {
		return err
	}
	if _, err := tier.DecodeHeader(data.Bytes()); err != nil {
		return err
	}
	rest, err := batchesOf(data.Bytes())
	for err == nil && len(rest) > 0 {
		var b kafkaproto.Batch
		if b, rest, err = kafkaproto.NextBatch(rest); err == nil {
			err = b.CheckCRC()
		}
	}
	return err
}

// logName formats the topic ID and partition in a log's prefix, as the command-line tools print them.
func logName(prefix string) string {
	parts := strings.Split(strings.TrimSuffix(prefix, "/"), "/")
	if len(parts) < 2 {
		return prefix
	}
	var id kafkaproto.TopicID
	_, err := hex.Decode(id[:], []byte(parts[len(parts)-2]))
	partition, err2 := strconv.Atoi(parts[len(parts)-1])
	if err != nil || err2 != nil {
		return prefix
	}
	return kafkaproto.TopicPartition{Topic: id, Partition: kafkaproto.PartitionID(partition)}.String()
}
