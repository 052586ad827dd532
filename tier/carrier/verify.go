package carrier

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
)

// Verified is what Verify has found.
type Verified struct {
	Logs, Objects int
	Bytes         int64
	Unnamed       int // objects that no manifest names: former leaders' and deleted ones, which go after a while
	Problems      []string
}

// verifiers is how many logs are looked at side by side.
const verifiers = 16

// Verify looks whether all that manifests name is in the store, and as long as they say. With deep it reads everything, and checks every CRC. read is called
// with the bytes of each object that was looked at. It changes nothing, and may run while the cluster does: what leaders delete meanwhile is no problem, as
// they delete long after no manifest names it.
func Verify(ctx context.Context, s *objstore.Store, deep bool, read func(bytes int64)) (Verified, error) {
	v := verification{ctx: ctx, s: s, deep: deep, read: read}
	room := make(chan struct{}, verifiers)
	var running sync.WaitGroup
	sizes := map[string]int64{} // of the log that is being listed; its manifest comes last
	for o, err := range s.List(ctx, "") {
		if err != nil {
			running.Wait()
			return v.found, err
		}
		if !strings.Contains(o.Name, "/"+tier.LogFolder) {
			continue // not of a tiered log
		}
		prefix, isManifest := strings.CutSuffix(o.Name, tier.ManifestName)
		if !isManifest {
			sizes[o.Name] = o.Size
			continue
		}
		of := sizes
		sizes = map[string]int64{}
		room <- struct{}{}
		running.Go(func() {
			defer func() { <-room }()
			v.log(prefix, of)
		})
	}
	running.Wait()
	slices.Sort(v.found.Problems)
	return v.found, ctx.Err()
}

type verification struct {
	ctx  context.Context
	s    *objstore.Store
	deep bool
	read func(int64)

	mu    sync.Mutex
	found Verified
}

func (v *verification) problem(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Problems = append(v.found.Problems, fmt.Sprintf(format, args...))
}

func (v *verification) get(name string) ([]byte, error) {
	var data bytes.Buffer
	_, err := v.s.Get(v.ctx, name, 0, -1, &data)
	return data.Bytes(), err
}

// log looks at the objects of one log. sizes are those that lie below its prefix.
func (v *verification) log(prefix string, sizes map[string]int64) {
	data, err := v.get(prefix + tier.ManifestName)
	var m *tier.Manifest
	if err == nil {
		m, err = tier.DecodeManifest(data)
	}
	if err != nil {
		v.problem("%s%s: %v", prefix, tier.ManifestName, err)
		return
	}
	objects := slices.Concat(m.Old, m.Objects)
	for i := range m.Pages {
		name := prefix + m.Pages[i].Name.String()
		data, err := v.get(name)
		var page *tier.Page
		if err == nil {
			page, err = tier.DecodePage(data, &m.Pages[i])
		}
		if err != nil {
			v.problem("%s: records of %d objects up to offset %d are lost with it: %v", name, m.Pages[i].Objects, m.Pages[i].Next-1, err)
			continue
		}
		delete(sizes, name)
		objects = append(objects, page.Objects...)
	}
	slices.SortFunc(objects, func(a, b tier.Object) int { return cmp.Compare(a.First, b.First) })
	for i := range objects {
		v.object(prefix, &objects[i], sizes)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Logs++
	v.found.Unnamed += len(sizes)
}

func (v *verification) object(prefix string, o *tier.Object, sizes map[string]int64) {
	name := prefix + o.Name.String()
	size, there := sizes[name]
	delete(sizes, name)
	lost := fmt.Sprintf("%s: offsets %d to %d of %s", name, o.First, o.Next-1, logNamed(prefix))
	switch {
	case !there:
		v.problem("%s are lost: there is no such object", lost)
	case size != int64(o.Size):
		v.problem("%s are damaged: it has %d bytes of %d", lost, size, o.Size)
	case v.deep:
		if err := v.content(name, o); err != nil {
			v.problem("%s are damaged: %v", lost, err)
		}
	}
	v.read(int64(o.Size))
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Objects++
	v.found.Bytes += int64(o.Size)
}

// content reads an object and checks all of it.
func (v *verification) content(name string, o *tier.Object) error {
	data, err := v.get(name)
	if err != nil {
		return err
	}
	if _, err := tier.DecodeHeader(data); err != nil {
		return err
	}
	f, err := tier.DecodeFooter(data[len(data)-int(o.Footer):])
	if err != nil {
		return err
	}
	if err := f.Check(0, data[:f.End]); err != nil {
		return err
	}
	for rest := data[tier.HeaderSize:f.End]; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return err
		}
		rest = tail
	}
	return nil
}

// logNamed names a log by the prefix of its objects, as the tools name topics: by id.
func logNamed(prefix string) string {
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
