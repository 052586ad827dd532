package tier

import (
	"fmt"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	manifestMagic = "SBUSMAN1"
	pageMagic     = "SBUSPAG1"

	// maxEpochs bounds the leader epochs that a manifest has. The oldest are forgotten: where a log parts from another one is looked for from the end.
	maxEpochs = 10000
	// LongestManifest bounds what is read as a manifest or a page.
	LongestManifest = 64 << 20
)

// Object is a manifest's entry: a range of the log and the object that has it. The object may have more behind Next, which a truncation has cut off
// and nobody may read.
type Object struct {
	Name
	Next   kafkaproto.Offset
	Size   uint32               // of the whole object
	Footer uint32               // its last bytes
	Latest kafkaproto.Timestamp // the largest of its records; -1: they have none
}

// Page is a part of the manifest that is written once and then stays as it is.
type Page struct {
	Log     kafkaproto.TopicPartition
	Objects []Object
}

// PageRef is a manifest's entry for a page.
type PageRef struct {
	Name
	Next    kafkaproto.Offset
	Size    uint32 // of the page itself
	Objects uint32
	Bytes   uint64               // of its objects
	Latest  kafkaproto.Timestamp // the largest of its objects
	Oldest  kafkaproto.Timestamp // that of its first object
	Head    uint32               // size of its first object
}

// Dropped is an object, or a page, that is no longer part of the log. It is deleted some time later.
type Dropped struct {
	Object
	At kafkaproto.Timestamp
}

// Manifest says which objects are a log. In the order of their offsets these are Old, then those of Pages, then Objects. Their ranges do not overlap;
// there are gaps only where records were deleted before they were uploaded.
type Manifest struct {
	Log         kafkaproto.TopicPartition
	Incarnation Incarnation
	Epoch       kafkaproto.LeaderEpoch // of the leader that wrote it
	// Counter rises with each write, so no manifest ever has the bytes of an earlier one: on S3 it would be the same version again.
	Counter uint64
	Start   kafkaproto.Offset // the log start offset
	Old     []Object
	Pages   []PageRef
	Objects []Object
	Epochs  []EpochStart // the leader epochs of the log, up to its Next
	Dropped []Dropped    // in the order of At
}

// Next is the first offset behind all objects: the tiered end. It is 0 if there are none.
func (m *Manifest) Next() kafkaproto.Offset {
	if n := len(m.Objects); n > 0 {
		return m.Objects[n-1].Next
	}
	if n := len(m.Pages); n > 0 {
		return m.Pages[n-1].Next
	}
	if n := len(m.Old); n > 0 {
		return m.Old[n-1].Next
	}
	return 0
}

// Bytes is the size of all objects.
func (m *Manifest) Bytes() uint64 {
	sum := uint64(0)
	for _, list := range [][]Object{m.Old, m.Objects} {
		for i := range list {
			sum += uint64(list[i].Size)
		}
	}
	for i := range m.Pages {
		sum += m.Pages[i].Bytes
	}
	return sum
}

// Count returns how many objects there are.
func (m *Manifest) Count() uint64 {
	n := uint64(len(m.Old) + len(m.Objects))
	for i := range m.Pages {
		n += uint64(m.Pages[i].Objects)
	}
	return n
}

// Find returns the object that has the offset, or the first one behind it. If only a page can tell, it returns that page's entry: read it and ask
// FindObject. Both are nil if there is nothing.
func (m *Manifest) Find(o kafkaproto.Offset) (*Object, *PageRef) {
	if found := FindObject(m.Old, o); found != nil {
		return found, nil
	}
	if i := sort.Search(len(m.Pages), func(i int) bool { return m.Pages[i].Next > o }); i < len(m.Pages) {
		return nil, &m.Pages[i]
	}
	return FindObject(m.Objects, o), nil
}

// FindObject returns the object that has the offset, or the first one behind it, or nil.
func FindObject(objects []Object, o kafkaproto.Offset) *Object {
	if i := sort.Search(len(objects), func(i int) bool { return objects[i].Next > o }); i < len(objects) {
		return &objects[i]
	}
	return nil
}

// FindTime returns the first object that ends behind an offset and has a record with that time or a later one, as Find does.
func (m *Manifest) FindTime(t kafkaproto.Timestamp, from kafkaproto.Offset) (*Object, *PageRef) {
	if found := FindObjectByTime(m.Old, t, from); found != nil {
		return found, nil
	}
	for i := range m.Pages {
		if m.Pages[i].Latest >= t && m.Pages[i].Next > from {
			return nil, &m.Pages[i]
		}
	}
	return FindObjectByTime(m.Objects, t, from), nil
}

// FindObjectByTime returns the first object that ends behind an offset and has that time or a later one, or nil.
func FindObjectByTime(objects []Object, t kafkaproto.Timestamp, from kafkaproto.Offset) *Object {
	for i := range objects {
		if objects[i].Latest >= t && objects[i].Next > from {
			return &objects[i]
		}
	}
	return nil
}

// clone returns a copy that shares nothing that changes.
func (m *Manifest) clone() *Manifest {
	c := *m
	c.Old, c.Pages, c.Objects = slices.Clone(m.Old), slices.Clone(m.Pages), slices.Clone(m.Objects)
	c.Epochs, c.Dropped = slices.Clone(m.Epochs), slices.Clone(m.Dropped)
	return &c
}

// Sizes of the entries of a manifest's tables.
const (
	objectSize  = 44
	pageSize    = 61
	droppedSize = objectSize + 1 + 8
)

func writeObject(w *writer, o *Object) {
	putInt(w, o.First)
	putInt(w, o.Next)
	w.u32(uint32(o.Epoch))
	w.u64(o.Random)
	w.u32(o.Size)
	w.u32(o.Footer)
	putInt(w, o.Latest)
}

func readObject(r *reader) Object {
	o := Object{Name: Name{First: getInt[kafkaproto.Offset](r)}, Next: getInt[kafkaproto.Offset](r)}
	o.Epoch, o.Random, o.Size, o.Footer, o.Latest = kafkaproto.LeaderEpoch(r.u32()), r.u64(), r.u32(), r.u32(), getInt[kafkaproto.Timestamp](r)
	return o
}

func writeObjects(w *writer, objects []Object) {
	w.count(len(objects))
	for i := range objects {
		writeObject(w, &objects[i])
	}
}

func readObjects(r *reader) []Object {
	out := make([]Object, r.count(objectSize))
	for i := range out {
		out[i] = readObject(r)
	}
	return out
}

// Encode returns the manifest's bytes.
func (m *Manifest) Encode() []byte {
	w := begin(manifestMagic, 100+(len(m.Old)+len(m.Objects))*objectSize+len(m.Pages)*pageSize+len(m.Epochs)*epochSize+len(m.Dropped)*droppedSize)
	w.u32(uint32(m.Log.Partition))
	w.id(m.Log.Topic)
	w.id(m.Incarnation)
	w.u32(uint32(m.Epoch))
	w.u64(m.Counter)
	putInt(w, m.Start)
	writeObjects(w, m.Old)
	w.count(len(m.Pages))
	for _, p := range m.Pages {
		putInt(w, p.First)
		putInt(w, p.Next)
		w.u32(uint32(p.Epoch))
		w.u64(p.Random)
		w.u32(p.Size)
		w.u32(p.Objects)
		w.u64(p.Bytes)
		putInt(w, p.Latest)
		putInt(w, p.Oldest)
		w.u32(p.Head)
		w.u8(0)
	}
	writeObjects(w, m.Objects)
	w.count(len(m.Epochs))
	writeEpochs(w, m.Epochs)
	w.count(len(m.Dropped))
	for i := range m.Dropped {
		d := &m.Dropped[i]
		writeObject(w, &d.Object)
		page := uint8(0)
		if d.Page {
			page = 1
		}
		w.u8(page)
		putInt(w, d.At)
	}
	w.sum()
	return w.b
}

// DecodeManifest reads what Encode returned. It takes time and memory in proportion to the bytes.
func DecodeManifest(b []byte) (*Manifest, error) {
	r, err := openManifest(b, manifestMagic, "manifest")
	if err != nil {
		return nil, err
	}
	m := &Manifest{Log: kafkaproto.TopicPartition{Partition: kafkaproto.PartitionID(r.u32()), Topic: r.id()}}
	m.Incarnation, m.Epoch, m.Counter, m.Start = r.id(), kafkaproto.LeaderEpoch(r.u32()), r.u64(), getInt[kafkaproto.Offset](r)
	m.Old = readObjects(r)
	m.Pages = make([]PageRef, r.count(pageSize))
	for i := range m.Pages {
		p := PageRef{Name: Name{First: getInt[kafkaproto.Offset](r), Page: true}, Next: getInt[kafkaproto.Offset](r)}
		p.Epoch, p.Random, p.Size, p.Objects, p.Bytes = kafkaproto.LeaderEpoch(r.u32()), r.u64(), r.u32(), r.u32(), r.u64()
		p.Latest, p.Oldest, p.Head = getInt[kafkaproto.Timestamp](r), getInt[kafkaproto.Timestamp](r), r.u32()
		r.u8()
		m.Pages[i] = p
	}
	m.Objects = readObjects(r)
	m.Epochs = readEpochs(r, r.count(epochSize))
	m.Dropped = make([]Dropped, r.count(droppedSize))
	for i := range m.Dropped {
		d := Dropped{Object: readObject(r)}
		d.Page, d.At = r.u8() == 1, getInt[kafkaproto.Timestamp](r)
		m.Dropped[i] = d
	}
	if err := r.end("manifest"); err != nil {
		return nil, err
	}
	return m, m.check()
}

func openManifest(b []byte, magic, what string) (*reader, error) {
	if len(b) > LongestManifest {
		return nil, fmt.Errorf("%w: a %s of %d bytes; the maximum is %d", ErrTooLarge, what, len(b), LongestManifest)
	}
	return open(b, magic, what)
}

// check finds what no Machine writes.
func (m *Manifest) check() error {
	end, ok := kafkaproto.Offset(0), m.Start >= 0 && risingEpochs(m.Epochs)
	for i := range m.Old {
		ok, end = ok && m.Old[i].follows(end), m.Old[i].Next
	}
	for i := range m.Pages {
		p := &m.Pages[i]
		ok, end = ok && p.First >= end && p.Next > p.First && p.Objects > 0, p.Next
	}
	for i := range m.Objects {
		ok, end = ok && m.Objects[i].follows(end), m.Objects[i].Next
	}
	if !ok {
		return fmt.Errorf("%w: the manifest is inconsistent", ErrDamaged)
	}
	return nil
}

// follows tells whether an entry is possible behind one that ends at end.
func (o *Object) follows(end kafkaproto.Offset) bool {
	return o.First >= end && o.Next > o.First && o.Footer < o.Size
}

// Encode returns the page's bytes.
func (p *Page) Encode() []byte {
	w := begin(pageMagic, 50+len(p.Objects)*objectSize)
	w.u32(uint32(p.Log.Partition))
	w.id(p.Log.Topic)
	writeObjects(w, p.Objects)
	w.sum()
	return w.b
}

// DecodePage reads the page that a manifest names.
func DecodePage(b []byte, ref *PageRef) (*Page, error) {
	r, err := openManifest(b, pageMagic, "page of a manifest")
	if err != nil {
		return nil, err
	}
	p := &Page{Log: kafkaproto.TopicPartition{Partition: kafkaproto.PartitionID(r.u32()), Topic: r.id()}}
	p.Objects = readObjects(r)
	if err := r.end("page"); err != nil {
		return nil, err
	}
	end, ok := ref.First, uint32(len(p.Objects)) == ref.Objects
	for i := range p.Objects {
		ok, end = ok && p.Objects[i].follows(end), p.Objects[i].Next
	}
	if !ok || end != ref.Next {
		return nil, fmt.Errorf("%w: the page is not the one that the manifest names", ErrDamaged)
	}
	return p, nil
}

// fold makes a page of the oldest n of Objects. Its entry has no Size yet.
func (m *Manifest) fold(name Name, n int) (*Page, PageRef) {
	p := &Page{Log: m.Log, Objects: slices.Clone(m.Objects[:n])}
	first := &p.Objects[0]
	name.First, name.Page = first.First, true
	ref := PageRef{Name: name, Next: p.Objects[n-1].Next, Objects: uint32(n), Latest: first.Latest, Oldest: first.Latest, Head: first.Size}
	for i := range p.Objects {
		ref.Bytes, ref.Latest = ref.Bytes+uint64(p.Objects[i].Size), max(ref.Latest, p.Objects[i].Latest)
	}
	return p, ref
}

// folded puts a page's entry in the place of its objects.
func (m *Manifest) folded(ref PageRef) {
	m.Pages = append(m.Pages, ref)
	m.Objects = slices.Clone(m.Objects[ref.Objects:])
}

// unfold puts the objects of the first or the last page in its place. The page itself is dropped.
func (m *Manifest) unfold(p *Page, name Name, now kafkaproto.Timestamp) {
	i := slices.IndexFunc(m.Pages, func(r PageRef) bool { return r.Name == name })
	ref := m.Pages[i]
	if i == 0 {
		m.Old = append(m.Old, p.Objects...)
	} else {
		m.Objects = append(slices.Clone(p.Objects), m.Objects...)
	}
	m.Pages = slices.Delete(m.Pages, i, i+1)
	m.Dropped = append(m.Dropped, Dropped{Object{Name: name, Next: ref.Next, Size: ref.Size, Latest: ref.Latest}, now})
}
