package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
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

	// exactIndexes marks a Protobuf text that has the message indexes of its registration, although the file's other form has different ones.
	exactIndexes bool

	foreignKeys []string // see withForeignKey
	extra       Fields   // the record's fields without the text, if any of them is unknown
	conflicting bool     // its record has another schema than an earlier one with the id
}

// versionOverhead estimates the memory of a version or setting, apart from its texts.
const versionOverhead = 256

// reference is an edge from a version to one that it imports.
type reference struct {
	subject Subject
	number  int32
	from    *Version
}

// index holds all versions, including soft-deleted ones.
type index struct {
	bySubject    tree[*Version]
	byID, byGUID tree[keyed]
	references   tree[reference]
	bytes        int64
}

// keyed keeps the start of a version's sort key in the tree's nodes, which saves a search two cache misses per comparison.
type keyed struct {
	key     int64
	version *Version
}

func keyedByID(v *Version) keyed { return keyed{int64(v.ID), v} }

func keyedByGUID(v *Version) keyed { return keyed{int64(binary.BigEndian.Uint64(v.GUID[:])), v} }

func newIndex() index {
	return index{
		bySubject: newTree(compareVersions),
		byID:      newKeyedTree(compareIDs),
		byGUID:    newKeyedTree(func(a, b *Version) int { return cmp.Or(bytes.Compare(a.GUID[:], b.GUID[:]), compareIDs(a, b)) }),
		references: newTree(func(a, b reference) int {
			return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.number, b.number), compareVersions(a.from, b.from))
		}),
	}
}

func (x *index) clone() index {
	return index{bySubject: copyTree(x.bySubject), byID: copyTree(x.byID), byGUID: copyTree(x.byGUID), references: copyTree(x.references), bytes: x.bytes}
}

func newKeyedTree(breakTie func(a, b *Version) int) tree[keyed] {
	less := func(a, b keyed) bool { return a.key < b.key || a.key == b.key && breakTie(a.version, b.version) < 0 }
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

func newTree[T any](compare func(a, b T) int) tree[T] {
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

func scan(t tree[keyed], from keyed, within func(*Version) bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		t.Ascend(from, func(k keyed) bool { return within(k.version) && yield(k.version) })
	}
}

func first(versions iter.Seq[*Version]) *Version {
	for v := range versions {
		return v
	}
	return nil
}

// version returns nil if there is none.
func (x *index) version(s Subject, number int32) *Version {
	v, _ := x.bySubject.Get(&Version{Subject: s, Number: number})
	return v
}

func (x *index) scanSubjects(from Subject, within func(*Version) bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		x.bySubject.Ascend(&Version{Subject: from}, func(v *Version) bool { return within(v) && yield(v) })
	}
}

func (x *index) versions(s Subject) iter.Seq[*Version] {
	return x.scanSubjects(s, func(v *Version) bool { return v.Subject == s })
}

func (x *index) newestFirst(s Subject, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		x.bySubject.Descend(&Version{Subject: s + "\x00"}, func(v *Version) bool { return v.Subject == s && (!f.accepts(v) || yield(v)) })
	}
}

func (x *index) latest(s Subject, f Filter) *Version { return first(x.newestFirst(s, f)) }

// withPrefix iterates over the subjects of the prefix's context that start with it. The prefix may start with AllContexts.
func (x *index) withPrefix(prefix Subject) iter.Seq[*Version] {
	name, anyContext := strings.CutPrefix(prefix.Name(), AllContexts)
	if anyContext {
		prefix = prefix.Context().Qualify("")
	}
	return func(yield func(*Version) bool) {
		for v := range x.scanSubjects(prefix, func(v *Version) bool { return strings.HasPrefix(string(v.Subject), string(prefix)) }) {
			if (anyContext || v.Context == prefix.Context()) && strings.HasPrefix(v.Subject.Name(), name) && !yield(v) {
				return
			}
		}
	}
}

// inScope iterates over a subject, or over a whole context.
func (x *index) inScope(s Subject) iter.Seq[*Version] {
	switch {
	case s.Name() != "":
		return x.versions(s)
	case s.Context() == globalContext:
		return x.withPrefix(AllContexts)
	}
	return x.withPrefix(s)
}

func (x *index) withID(c Context, id ID) iter.Seq[*Version] {
	return scan(x.byID, keyedByID(&Version{Schema: &Schema{Context: c, ID: id}}), func(v *Version) bool { return v.ID == id && v.Context == c })
}

func (x *index) anyContextWithID(id ID) iter.Seq[*Version] {
	return scan(x.byID, keyedByID(&Version{Schema: &Schema{ID: id}}), func(v *Version) bool { return v.ID == id })
}

// subjectWithID iterates over the versions of one subject that have an id.
func (x *index) subjectWithID(s Subject, id ID) iter.Seq[*Version] {
	return scan(x.byID, keyedByID(&Version{Subject: s, Schema: &Schema{Context: s.Context(), ID: id}}), func(v *Version) bool { return v.ID == id && v.Subject == s })
}

func (x *index) withGUID(g GUID) iter.Seq[*Version] {
	return scan(x.byGUID, keyedByGUID(&Version{Schema: &Schema{GUID: g}}), func(v *Version) bool { return v.GUID == g })
}

func (x *index) referrers(to *Version) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		x.references.Ascend(reference{to.Subject, to.Number, &Version{}}, func(r reference) bool {
			return r.subject == to.Subject && r.number == to.Number && yield(r.from)
		})
	}
}

func (x *index) add(v *Version) {
	x.bytes += x.cost(v)
	x.bySubject.Set(v)
	x.byID.Set(keyedByID(v))
	x.byGUID.Set(keyedByGUID(v))
	for _, r := range v.References {
		x.references.Set(reference{v.Context.Qualify(r.Subject), r.Version, v})
	}
}

func (x *index) remove(v *Version) {
	x.bySubject.Delete(v)
	x.byID.Delete(keyedByID(v))
	x.byGUID.Delete(keyedByGUID(v))
	for _, r := range v.References {
		x.references.Delete(reference{v.Context.Qualify(r.Subject), r.Version, v})
	}
	x.bytes -= x.cost(v)
}

// cost returns the bytes that a version would add to the image.
func (x *index) cost(v *Version) int64 {
	n := versionOverhead*(1+len(v.References)) + len(v.Subject) + v.extra.size()
	if first(x.withID(v.Context, v.ID)) == nil {
		n += v.size
	}
	return int64(n)
}

// VersionsOf iterates over the versions of all subjects that have a schema, including soft-deleted ones.
func (m *Image) VersionsOf(g GUID) iter.Seq[*Version] { return m.index.withGUID(g) }
