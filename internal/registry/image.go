package registry

import (
	"bytes"
	"cmp"
	"iter"
	"strings"

	"github.com/tidwall/btree"
)

// Version is one version of a subject.
type Version struct {
	*Schema
	Subject Subject
	Number  int32
	Deleted bool // soft-deleted

	foreignKeys []string // see withForeignKey
	extra       Fields   // the record's fields without the text, if any of them is unknown
}

// versionOverhead estimates the memory of a version or setting, apart from its texts.
const versionOverhead = 256

// reference is an edge from a version to one that it imports.
type reference struct {
	subject Subject
	number  int32
	from    *Version
}

// Image is the registry's state at an offset of its topic. Only its creator may call Replay, and only until it shares the image.
type Image struct {
	bySubject, byID, byGUID *btree.BTreeG[*Version]
	references              *btree.BTreeG[reference]
	configs, modes          *btree.Map[Subject, setting]
	contexts                *btree.Map[Context, []string] // with foreign keys
	highestIDs              *btree.Map[Context, ID]       // never decrease
	bytes                   int64
	skipped                 int
}

// NewImage returns the state of an empty topic.
func NewImage() *Image {
	return &Image{
		bySubject: newIndex(compareVersions),
		byID:      newIndex(compareIDs),
		byGUID: newIndex(func(a, b *Version) int {
			if c := bytes.Compare(a.GUID[:], b.GUID[:]); c != 0 {
				return c
			}
			return compareIDs(a, b)
		}),
		references: newIndex(func(a, b reference) int {
			return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.number, b.number), compareVersions(a.from, b.from))
		}),
		configs:    new(btree.Map[Subject, setting]),
		modes:      new(btree.Map[Subject, setting]),
		contexts:   new(btree.Map[Context, []string]),
		highestIDs: new(btree.Map[Context, ID]),
	}
}

func newIndex[T any](compare func(a, b T) int) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(func(a, b T) bool { return compare(a, b) < 0 }, btree.Options{NoLocks: true})
}

func compareVersions(a, b *Version) int {
	return cmp.Or(strings.Compare(string(a.Subject), string(b.Subject)), cmp.Compare(a.Number, b.Number))
}

func compareIDs(a, b *Version) int {
	if a.ID != b.ID {
		return cmp.Compare(a.ID, b.ID)
	}
	return cmp.Or(cmp.Compare(a.Context, b.Context), compareVersions(a, b))
}

// Clone returns a copy-on-write copy in constant time. It may run concurrently with readers, but not with another Clone.
func (m *Image) Clone() *Image {
	return &Image{
		bySubject: m.bySubject.Copy(), byID: m.byID.Copy(), byGUID: m.byGUID.Copy(), references: m.references.Copy(),
		configs: m.configs.Copy(), modes: m.modes.Copy(), contexts: m.contexts.Copy(), highestIDs: m.highestIDs.Copy(),
		bytes: m.bytes, skipped: m.skipped,
	}
}

// Skipped returns the number of records that Replay could not apply as written.
func (m *Image) Skipped() int { return m.skipped }

func scan(index *btree.BTreeG[*Version], from *Version, within func(*Version) bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		index.Ascend(from, func(v *Version) bool { return within(v) && yield(v) })
	}
}

func first(versions iter.Seq[*Version]) *Version {
	for v := range versions {
		return v
	}
	return nil
}

// version returns nil if there is none. Like the iterators below, it includes soft-deleted versions.
func (m *Image) version(s Subject, number int32) *Version {
	v, _ := m.bySubject.Get(&Version{Subject: s, Number: number})
	return v
}

func (m *Image) versions(s Subject) iter.Seq[*Version] {
	return scan(m.bySubject, &Version{Subject: s}, func(v *Version) bool { return v.Subject == s })
}

func (m *Image) newestFirst(s Subject, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		m.bySubject.Descend(&Version{Subject: s + "\x00"}, func(v *Version) bool { return v.Subject == s && (!f.accepts(v) || yield(v)) })
	}
}

func (m *Image) latest(s Subject, f Filter) *Version { return first(m.newestFirst(s, f)) }

// withPrefix iterates over the subjects of the prefix's context that start with it. The prefix may start with AllContexts.
func (m *Image) withPrefix(prefix Subject) iter.Seq[*Version] {
	name, anyContext := strings.CutPrefix(prefix.Name(), AllContexts)
	if anyContext {
		prefix = prefix.Context().Qualify("")
	}
	return func(yield func(*Version) bool) {
		for v := range scan(m.bySubject, &Version{Subject: prefix}, func(v *Version) bool { return strings.HasPrefix(string(v.Subject), string(prefix)) }) {
			if (anyContext || v.Context == prefix.Context()) && strings.HasPrefix(v.Subject.Name(), name) && !yield(v) {
				return
			}
		}
	}
}

// inScope iterates over a subject, or over a whole context.
func (m *Image) inScope(s Subject) iter.Seq[*Version] {
	switch {
	case s.Name() != "":
		return m.versions(s)
	case s.Context() == globalContext:
		return m.withPrefix(AllContexts)
	}
	return m.withPrefix(s)
}

func (m *Image) withID(c Context, id ID) iter.Seq[*Version] {
	return scan(m.byID, &Version{Schema: &Schema{Context: c, ID: id}}, func(v *Version) bool { return v.ID == id && v.Context == c })
}

// subjectWithID iterates over the versions of one subject that have an id.
func (m *Image) subjectWithID(s Subject, id ID) iter.Seq[*Version] {
	return scan(m.byID, &Version{Subject: s, Schema: &Schema{Context: s.Context(), ID: id}}, func(v *Version) bool { return v.ID == id && v.Subject == s })
}

func (m *Image) withGUID(g GUID) iter.Seq[*Version] {
	return scan(m.byGUID, &Version{Schema: &Schema{GUID: g}}, func(v *Version) bool { return v.GUID == g })
}

func (m *Image) referrers(to *Version) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		m.references.Ascend(reference{to.Subject, to.Number, &Version{}}, func(r reference) bool {
			return r.subject == to.Subject && r.number == to.Number && yield(r.from)
		})
	}
}

// HighestID returns the highest id that a context has ever assigned.
func (m *Image) HighestID(c Context) ID {
	id, _ := m.highestIDs.Get(c)
	return id
}

func (m *Image) reserveID(c Context, id ID) {
	if id > m.HighestID(c) {
		m.highestIDs.Set(c, id)
	}
}

func (m *Image) add(v *Version) {
	m.bytes += m.cost(v)
	m.bySubject.Set(v)
	m.byID.Set(v)
	m.byGUID.Set(v)
	for _, r := range v.References {
		m.references.Set(reference{v.Context.Qualify(r.Subject), r.Version, v})
	}
}

func (m *Image) remove(v *Version) {
	m.bySubject.Delete(v)
	m.byID.Delete(v)
	m.byGUID.Delete(v)
	for _, r := range v.References {
		m.references.Delete(reference{v.Context.Qualify(r.Subject), r.Version, v})
	}
	m.bytes -= m.cost(v)
}

// cost returns the bytes that a version would add to the image.
func (m *Image) cost(v *Version) int64 {
	n := versionOverhead*(1+len(v.References)) + len(v.Subject)
	if first(m.withID(v.Context, v.ID)) == nil {
		n += v.size
	}
	return int64(n)
}
