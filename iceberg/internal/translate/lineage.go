package translate

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

// lineage follows fields through the versions of a subject, to tell a renamed field from a new one.
//
// Two schemas alone cannot show the difference: a Protobuf number may have been dropped and reused in between, and a name may have been
// freed by a rename. Nor can the table, which sees only the versions that have records, in any order. So each version is compared with
// the one before, and a field's identity ends with the first version that lacks it.
type lineage struct {
	versions []*decode.Shape                 // oldest first; nil for a version that is missing or unusable
	first    map[*decode.Shape]*decode.Shape // each field's first appearance, which is its identity
	previous map[*decode.Shape]*decode.Shape // each field in the version before
}

func newLineage(versions []*decode.Shape) *lineage {
	l := &lineage{versions, map[*decode.Shape]*decode.Shape{}, map[*decode.Shape]*decode.Shape{}}
	for i := 1; i < len(versions); i++ {
		l.link(versions[i-1], versions[i])
	}
	return l
}

func (l *lineage) identity(f *decode.Shape) *decode.Shape {
	if first := l.first[f]; first != nil {
		return first
	}
	return f
}

// link records that next continues previous, and pairs their fields.
func (l *lineage) link(previous, next *decode.Shape) {
	if previous == nil || next == nil {
		return
	}
	l.first[next] = l.identity(previous)
	l.previous[next] = previous
	if previous.Kind != next.Kind {
		return
	}
	unpaired := map[string]*decode.Shape{}
	nameOfTag := map[string]string{}
	for _, f := range previous.Fields {
		unpaired[f.Name] = f
		nameOfTag[f.Tag] = f.Name
	}
	pair := func(name string, f *decode.Shape) {
		if l.first[f] == nil {
			l.link(unpaired[name], f)
			delete(unpaired, name)
		}
	}
	// A name outranks a number, because generated schemas number their fields by position. Dropping one renumbers the rest.
	kept := map[string]bool{}
	for _, f := range next.Fields {
		if unpaired[f.Name] != nil {
			kept[f.Name] = true
		}
		pair(f.Name, f)
	}
	for _, f := range next.Fields {
		old := unpaired[nameOfTag[f.Tag]]
		if f.Tag != "" && old != nil && (fits(typeOf(old), typeOf(f)) || fits(typeOf(f), typeOf(old))) && !l.mayHaveReverted(previous, old, kept) {
			pair(old.Name, f)
		}
		for _, alias := range f.Aliases {
			pair(alias, f)
		}
	}
}

// mayHaveReverted reports whether an earlier version of a message lacks a field, but has all that the next version keeps. Dropping the
// field may then have restored that version, which the registry does not record again, so the number may belong to a new field.
func (l *lineage) mayHaveReverted(message, field *decode.Shape, kept map[string]bool) bool {
	for earlier := l.previous[message]; earlier != nil; earlier = l.previous[earlier] {
		missing := len(kept)
		hasField := false
		for _, f := range earlier.Fields {
			hasField = hasField || l.identity(f) == l.identity(field)
			if kept[f.Name] {
				missing--
			}
		}
		if missing == 0 && !hasField {
			return true
		}
	}
	return false
}

// occurrence is a field in one version.
type occurrence struct {
	*decode.Shape
	version int
}

// traceNames sets the Aliases and LaterNames in a shape, which must be another compilation of the given version. A name that several
// fields have had is left out, because its column may hold the values of all of them.
func (l *lineage) traceNames(s *decode.Shape, version int) {
	var roots []occurrence
	for i, root := range l.versions {
		if root != nil {
			roots = append(roots, occurrence{root, i})
		}
	}
	l.trace(s, occurrence{l.versions[version], version}, roots)
}

// trace handles the fields of s, of which self is the copy. peers are all that can have shared a column with it.
func (l *lineage) trace(s *decode.Shape, self occurrence, peers []occurrence) {
	byName := map[string][]occurrence{}
	names := map[*decode.Shape]map[string]bool{} // by identity
	for _, peer := range peers {
		for i := 0; peer.Kind == s.Kind && i < len(peer.Fields); i++ {
			f := peer.Fields[i]
			byName[f.Name] = append(byName[f.Name], occurrence{f, peer.version})
			if names[l.identity(f)] == nil {
				names[l.identity(f)] = map[string]bool{}
			}
			names[l.identity(f)][f.Name] = true
		}
	}
	for i, f := range s.Fields {
		identity := l.identity(self.Fields[i])
		// An alias that no version has as a name can refer to a deleted version.
		f.Aliases = slices.DeleteFunc(slices.Clone(f.Aliases), func(alias string) bool { return byName[alias] != nil })
		var sharing []occurrence
		for _, name := range slices.Sorted(maps.Keys(names[identity])) {
			uses := byName[name]
			sharing = append(sharing, uses...)
			switch {
			case s.Kind != spec.Struct || name == f.Name:
			case slices.ContainsFunc(uses, func(o occurrence) bool { return l.identity(o.Shape) != identity }):
			case slices.ContainsFunc(uses, func(o occurrence) bool { return o.version > self.version }):
				f.LaterNames = append(f.LaterNames, name)
			default:
				f.Aliases = append(f.Aliases, name)
			}
		}
		l.trace(f, occurrence{self.Fields[i], self.version}, sharing)
	}
}

func countShapes(s *decode.Shape) int {
	count := 1
	for _, f := range s.Fields {
		count += countShapes(f)
	}
	return count
}

// clearAliases prevents all renames.
func clearAliases(s *decode.Shape) {
	s.Aliases = nil
	for _, f := range s.Fields {
		clearAliases(f)
	}
}
