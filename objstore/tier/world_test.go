package tier

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

// bucket models S3, which derives a manifest's version from its bytes. An object is stored as the leader epoch of each
// of its records, which distinguishes the records of different histories.
type bucket struct {
	manifest []byte
	objects  map[Name]stored
	pages    map[Name][]byte
}

type stored struct {
	first   kafkaproto.Offset
	records []kafkaproto.LeaderEpoch
}

func versionOf(data []byte) string {
	if data == nil {
		return ""
	}
	sum := md5.Sum(data)
	return hex.EncodeToString(sum[:4])
}

// write is a conditional put of the manifest.
func (b *bucket) write(w WriteManifest) bool {
	if versionOf(b.manifest) != w.Replaces {
		return false
	}
	b.manifest = w.Data
	return true
}

func (b *bucket) delete(names []Name) {
	for _, n := range names {
		delete(b.objects, n)
		delete(b.pages, n)
	}
}

func (b *bucket) names() []Name {
	var names []Name
	for n := range b.objects {
		names = append(names, n)
	}
	for n := range b.pages {
		names = append(names, n)
	}
	slices.SortFunc(names, func(a, b Name) int { return bytes.Compare([]byte(a.String()), []byte(b.String())) })
	return names
}

// all returns the entries of a manifest, including those in its pages.
func (b *bucket) all(m *Manifest) ([]Object, error) {
	out := slices.Clone(m.Old)
	for i := range m.Pages {
		data, ok := b.pages[m.Pages[i].Name]
		if !ok {
			return nil, fmt.Errorf("page %v is named and not there", m.Pages[i].Name)
		}
		p, err := DecodePage(data, &m.Pages[i])
		if err != nil {
			return nil, err
		}
		out = append(out, p.Objects...)
	}
	return append(out, m.Objects...), nil
}

// read returns the records that a manifest references from the log start offset on, and fails if one is missing.
func (b *bucket) read(m *Manifest) (stored, error) {
	objects, err := b.all(m)
	out := stored{first: m.Start}
	for _, o := range objects {
		s, ok := b.objects[o.Name]
		if !ok {
			return out, fmt.Errorf("object %v is named and not there", o.Name)
		}
		next := out.first + kafkaproto.Offset(len(out.records))
		if o.Next <= next {
			continue
		}
		if o.First > next {
			return out, fmt.Errorf("offsets %d to %d are named by no object", next, o.First-1)
		}
		out.records = append(out.records, s.records[next-s.first:o.Next-s.first]...)
	}
	return out, err
}

// localOf returns the Local for a log with these records.
func localOf(start kafkaproto.Offset, log []kafkaproto.LeaderEpoch) Local {
	return Local{Start: start, End: max(start, kafkaproto.Offset(len(log))), Epochs: epochsOf(start, log)}
}

func epochsOf(start kafkaproto.Offset, log []kafkaproto.LeaderEpoch) []EpochStart {
	var out []EpochStart
	for o := start; o < kafkaproto.Offset(len(log)); o++ {
		if o == start || log[o] != log[o-1] {
			out = append(out, EpochStart{log[o], o})
		}
	}
	return out
}

func put(b *bucket, p PutObject, log []kafkaproto.LeaderEpoch) ObjectPut {
	b.objects[p.Name] = stored{p.Name.First, slices.Clone(log[p.Name.First:p.Next])}
	size := uint32(p.Next-p.Name.First) * 10
	return ObjectPut{Object{Name: p.Name, Next: p.Next, Size: size, Footer: 1, Latest: kafkaproto.Timestamp(p.Next)}, epochsOf(0, log)}
}

func newBucket() *bucket { return &bucket{objects: map[Name]stored{}, pages: map[Name][]byte{}} }

func mustDecode(t testing.TB, b *bucket) *Manifest {
	t.Helper()
	m, err := DecodeManifest(b.manifest)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// droppedIn returns the objects in a page of dropped objects, if the entry is one and the page exists.
func (b *bucket) droppedIn(entry Dropped) (names []Name) {
	if !entry.ListsDropped() || b.pages[entry.Name] == nil {
		return nil
	}
	dropped, err := DecodeDroppedPage(b.pages[entry.Name], entry)
	if err != nil {
		panic(err)
	}
	for _, d := range dropped {
		names = append(names, d.Name)
	}
	return names
}
