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

	// maxEpochs is the max number of leader epochs in a manifest. The oldest are discarded, because the search for a
	// divergence starts at the end.
	maxEpochs = 10000
	// LongestManifest is the max size in bytes of a page that is accepted for decoding. A manifest has no limit: it briefly lists
	// every object of a log after a restore, or when tiering is disabled, and rejecting it would make all of them unreadable.
	LongestManifest = 64 << 20
)

// Object is a manifest entry: the offset range [First, Next) and the object that holds it. After a truncation the
// object may contain records at or after Next. They are not part of the log, and must not be served.
type Object struct {
	Name
	Next   kafkaproto.Offset
	Size   uint32               // size of the whole object
	Footer uint32               // size of the footer at the object's end
	Latest kafkaproto.Timestamp // max timestamp of its records; see dateUntimed if they have none
}

// Page is an immutable part of a manifest. It lists older objects and is stored separately, so that the manifest stays
// small.
type Page struct {
	Log     kafkaproto.TopicPartition
	Objects []Object
}

// PageRef is the manifest entry of a page. Its summary fields let retention and timestamp lookups skip the page without
// reading it.
type PageRef struct {
	Name
	Next    kafkaproto.Offset
	Size    uint32 // size of the page itself
	Objects uint32
	Bytes   uint64               // total size of its objects
	Latest  kafkaproto.Timestamp // max timestamp of its objects
	Oldest  kafkaproto.Timestamp // max timestamp of its first object
	Head    uint32               // size of its first object
}

// Dropped is an object or page that has not been part of the log since the time At (store_time.go). It is deleted after
// Config.DeleteDelay. To quarantine an object, At is set to a future time, which every release respects.
type Dropped struct {
	Object
	At kafkaproto.Timestamp
}

// Manifest lists the objects that make up the tiered part of a log. In offset order they are Old, then the objects in
// Pages, then Objects. Their ranges do not overlap, and have gaps only where records were deleted before they were
// uploaded.
//
// New objects are appended to Objects, and move to a page when that list grows too long. When retention reaches the
// first page, its objects are expanded into Old, from where they are dropped one by one. Machine explains how writes of
// the manifest are fenced.
type Manifest struct {
	Log         kafkaproto.TopicPartition
	Incarnation Incarnation
	Epoch       kafkaproto.LeaderEpoch // epoch of the leader that wrote it
	// Counter increases with each write, so that no manifest has the same bytes as an earlier one. S3 derives an
	// object's version from its content, so repeated bytes would let a stale conditional write succeed (the ABA
	// problem).
	Counter uint64
	Start   kafkaproto.Offset // the log start offset
	Old     []Object
	Pages   []PageRef
	Objects []Object
	Epochs  []EpochStart // the log's leader epochs, up to Next
	Dropped []Dropped    // deleted in this order
}

// Next returns the tiered end offset, which is the first offset after the last object. It returns 0 if there are no
// objects.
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

// Bytes returns the total size of the objects.
func (m *Manifest) Bytes() uint64 {
	total := uint64(0)
	for _, list := range [][]Object{m.Old, m.Objects} {
		for i := range list {
			total += uint64(list[i].Size)
		}
	}
	for i := range m.Pages {
		total += m.Pages[i].Bytes
	}
	return total
}

// Count returns the number of objects.
func (m *Manifest) Count() uint64 {
	n := uint64(len(m.Old) + len(m.Objects))
	for i := range m.Pages {
		n += uint64(m.Pages[i].Objects)
	}
	return n
}

// Find returns the object that contains the offset, or else the first object after it. If that object is in a page,
// Find returns the page's entry instead, and the caller reads the page and calls FindObject. Both results are nil if
// there is no such object.
func (m *Manifest) Find(o kafkaproto.Offset) (*Object, *PageRef) {
	if found := FindObject(m.Old, o); found != nil {
		return found, nil
	}
	if i := sort.Search(len(m.Pages), func(i int) bool { return m.Pages[i].Next > o }); i < len(m.Pages) {
		return nil, &m.Pages[i]
	}
	return FindObject(m.Objects, o), nil
}

// FindObject returns the object that contains the offset, or else the first object after it, or nil.
func FindObject(objects []Object, o kafkaproto.Offset) *Object {
	if i := sort.Search(len(objects), func(i int) bool { return objects[i].Next > o }); i < len(objects) {
		return &objects[i]
	}
	return nil
}

// FindTime returns the first object that ends after from and has a timestamp of at least t. Like Find, it may return a
// page's entry instead.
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

// FindObjectByTime returns the first object that ends after from and has a timestamp of at least t, or nil.
func FindObjectByTime(objects []Object, t kafkaproto.Timestamp, from kafkaproto.Offset) *Object {
	for i := range objects {
		if objects[i].Latest >= t && objects[i].Next > from {
			return &objects[i]
		}
	}
	return nil
}

// clone returns a deep copy.
func (m *Manifest) clone() *Manifest {
	c := *m
	c.Old, c.Pages, c.Objects = slices.Clone(m.Old), slices.Clone(m.Pages), slices.Clone(m.Objects)
	c.Epochs, c.Dropped = slices.Clone(m.Epochs), slices.Clone(m.Dropped)
	return &c
}

// Encoded sizes of the entries in a manifest's tables.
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

// Encode returns the encoded manifest.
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
	w.checksum()
	return w.b
}

// DecodeManifest decodes and validates a manifest. Its time and memory are proportional to len(b).
func DecodeManifest(b []byte) (*Manifest, error) {
	r, err := open(b, manifestMagic, "manifest")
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
	return m, m.validate()
}

// validate rejects a manifest that no Machine would write, such as one with overlapping ranges.
func (m *Manifest) validate() error {
	end, ok := kafkaproto.Offset(0), m.Start >= 0 && risingEpochs(m.Epochs)
	for i := range m.Old {
		ok, end = ok && m.Old[i].validAfter(end), m.Old[i].Next
	}
	for i := range m.Pages {
		p := &m.Pages[i]
		ok, end = ok && p.First >= end && p.Next > p.First && p.Objects > 0, p.Next
	}
	for i := range m.Objects {
		ok, end = ok && m.Objects[i].validAfter(end), m.Objects[i].Next
	}
	if !ok {
		return fmt.Errorf("%w: the manifest is inconsistent", ErrCorrupt)
	}
	return nil
}

// validAfter reports whether the entry is well-formed and can follow one that ends at end.
func (o *Object) validAfter(end kafkaproto.Offset) bool {
	return o.First >= end && o.Next > o.First && o.Footer < o.Size
}

// Encode returns the encoded page.
func (p *Page) Encode() []byte {
	w := begin(pageMagic, 50+len(p.Objects)*objectSize)
	w.u32(uint32(p.Log.Partition))
	w.id(p.Log.Topic)
	writeObjects(w, p.Objects)
	w.checksum()
	return w.b
}

// DecodePage decodes a page, and checks that it matches its manifest entry.
func DecodePage(b []byte, ref *PageRef) (*Page, error) {
	if len(b) > LongestManifest {
		return nil, fmt.Errorf("%w: a page of %d bytes; the maximum is %d", ErrTooLarge, len(b), LongestManifest)
	}
	r, err := open(b, pageMagic, "page of a manifest")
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
		ok, end = ok && p.Objects[i].validAfter(end), p.Objects[i].Next
	}
	if !ok || end != ref.Next {
		return nil, fmt.Errorf("%w: the page is not the one that the manifest names", ErrCorrupt)
	}
	return p, nil
}

// buildPage returns a page with the oldest n entries of Objects, and its manifest entry. The caller sets the entry's
// Size.
func (m *Manifest) buildPage(name Name, n int) (*Page, PageRef) {
	p := &Page{Log: m.Log, Objects: slices.Clone(m.Objects[:n])}
	first := &p.Objects[0]
	name.First, name.Page = first.First, true
	ref := PageRef{Name: name, Next: p.Objects[n-1].Next, Objects: uint32(n), Latest: first.Latest, Oldest: first.Latest, Head: first.Size}
	for i := range p.Objects {
		ref.Bytes, ref.Latest = ref.Bytes+uint64(p.Objects[i].Size), max(ref.Latest, p.Objects[i].Latest)
	}
	return p, ref
}

// replaceWithPage replaces the oldest entries of Objects with the entry of the page that now lists them.
func (m *Manifest) replaceWithPage(ref PageRef) {
	m.Pages = append(m.Pages, ref)
	m.Objects = slices.Clone(m.Objects[ref.Objects:])
}

// expandPage replaces the entry of the first or last page with the page's objects, and drops the page itself.
func (m *Manifest) expandPage(p *Page, name Name, now kafkaproto.Timestamp) {
	i := slices.IndexFunc(m.Pages, func(r PageRef) bool { return r.Name == name })
	ref := m.Pages[i]
	if p.Objects[0].Latest < 0 {
		dateObjects(p.Objects, ref.Oldest) // see dateUntimed
	}
	if i == 0 {
		m.Old = append(m.Old, p.Objects...)
	} else {
		m.Objects = append(slices.Clone(p.Objects), m.Objects...)
	}
	m.Pages = slices.Delete(m.Pages, i, i+1)
	m.Dropped = append(m.Dropped, Dropped{Object{Name: name, Next: ref.Next, Size: ref.Size, Latest: ref.Latest}, now})
}
