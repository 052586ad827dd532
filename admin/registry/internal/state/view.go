package state

import (
	"context"
	"iter"
	"slices"
)

// View is an image as one request sees it. Its methods check permissions. Those that change something return the records to append.
type View struct {
	*Image
	Parser *Parser
	Access Access
	Ctx    context.Context // cancels parsing and comparing
	// Repeated marks a change that is decided again. It may hold the turn to write, so it must not queue behind its principal's other requests.
	Repeated bool
}

// Filter selects versions by their soft deletion.
type Filter int

// Filters.
const (
	Live Filter = iota
	IncludeDeleted
	OnlyDeleted
)

func (f Filter) accepts(v *Version) bool {
	return f == IncludeDeleted || v.Deleted == (f == OnlyDeleted)
}

// Latest stands for a subject's highest version number.
const Latest int32 = -1

func (v View) readable(versions iter.Seq[*Version], f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for version := range versions {
			if f.accepts(version) && v.Access.Allows(Describe, version.Subject) && !yield(version) {
				return
			}
		}
	}
}

// List returns the readable versions of the subjects with a prefix.
func (v View) List(prefix Subject, f Filter, latestOnly bool) (list []*Version) {
	for version := range v.readable(v.index.withPrefix(prefix), f) {
		if n := len(list); latestOnly && n > 0 && list[n-1].Subject == version.Subject {
			list = list[:n-1]
		}
		list = append(list, version)
	}
	return list
}

// Subjects returns the readable subjects with a prefix. A subject counts as deleted if all its versions are.
func (v View) Subjects(prefix Subject, f Filter) (list []Subject) {
	for _, version := range v.List(prefix, f, true) {
		if f != OnlyDeleted || v.index.latest(version.Subject, Live) == nil {
			list = append(list, version.Subject)
		}
	}
	return list
}

// Contexts returns the default context, and the others that the caller may know.
func (v View) Contexts() []Context {
	list := []Context{DefaultContext}
	for c := range v.contexts.Scan {
		if c != DefaultContext && v.seesContext(c) {
			list = append(list, c)
		}
	}
	return list
}

// Versions returns a subject's versions in ascending order.
func (v View) Versions(s Subject, f Filter) ([]*Version, error) {
	s, err := v.authorize(Describe, s)
	if err != nil {
		return nil, err
	}
	if v.index.latest(s, min(f, IncludeDeleted)) == nil {
		return nil, subjectNotFound(s)
	}
	list := slices.Collect(v.index.newestFirst(s, f))
	slices.Reverse(list)
	return list, nil
}

// Version returns a version by its number, which may be Latest.
func (v View) Version(s Subject, number int32, f Filter) (*Version, error) {
	return v.search(s, func(s Subject) (*Version, error) { return v.index.find(s, number, f) })
}

func (x *index) find(s Subject, number int32, f Filter) (*Version, error) {
	version := x.latest(s, f)
	if version == nil {
		return nil, subjectNotFound(s)
	}
	if number != Latest {
		version = x.version(s, number)
	}
	if version == nil || !f.accepts(version) {
		return nil, VersionNotFound.With("Version %d not found.", number)
	}
	return version, nil
}

// LatestWithProperties returns the newest version whose metadata has all the properties.
func (v View) LatestWithProperties(s Subject, properties map[string]string, f Filter) (*Version, error) {
	s, err := v.authorize(Describe, s)
	if err != nil {
		return nil, err
	}
	if v.index.latest(s, f) == nil {
		return nil, subjectNotFound(s)
	}
versions:
	for version := range v.index.newestFirst(s, f) {
		for name, value := range properties {
			if version.Metadata.property(name) != value {
				continue versions
			}
		}
		return version, nil
	}
	return nil, errSchemaNotFound
}

// Referrers returns the readable, live versions that refer to a version.
func (v View) Referrers(to *Version) []*Version {
	return slices.Collect(v.readable(v.index.referrers(to), Live))
}

// ByID returns a readable version with an id. The hint selects the context. If it is a plain subject that lacks the id, subjects of that name
// in other contexts are tried first. exact is false if a later registration could change the result.
func (v View) ByID(id ID, hint Subject) (version *Version, exact bool, err error) {
	hint = v.Dealias(hint)
	context := hint.Context()
	if hint.Name() == "" {
		version, err = v.firstReadable(v.index.withID(context, id), id)
		return version, true, err
	}
	exact = context != DefaultContext
	if own := first(v.index.subjectWithID(hint, id)); own != nil {
		if exact = true; v.Access.Allows(Describe, hint) {
			return own, true, nil
		}
	}
	if !exact {
		for other := range v.index.anyContextWithID(id) {
			if other.Subject.Name() == hint.Name() {
				context = other.Context // if all are hidden, a denial is safer than the default context's schema
				if v.Access.Allows(Describe, other.Subject) {
					break
				}
			}
		}
	}
	version, err = v.firstReadable(v.index.withID(context, id), id)
	return version, exact, err
}

// ByGUID returns a readable version with a GUID.
func (v View) ByGUID(g GUID) (*Version, error) { return v.firstReadable(v.index.withGUID(g), g) }

func (v View) firstReadable(versions iter.Seq[*Version], id any) (*Version, error) {
	if version := first(v.readable(versions, IncludeDeleted)); version != nil {
		return version, nil
	}
	if hidden := first(versions); hidden != nil {
		_ = v.Access.Require(Describe, hidden.Subject) // for the audit log; its message would reveal the subject
		return nil, Forbidden.With("Reading schema %v requires DESCRIBE permission on one of its subjects.", id)
	}
	return nil, SchemaNotFound.With("Schema %v not found", id)
}

// Uses returns the readable versions that share a schema's id.
func (v View) Uses(s *Schema, f Filter) []*Version {
	return slices.Collect(v.readable(v.index.withID(s.Context, s.ID), f))
}

// UsesOfGUID returns the readable versions with a GUID, ordered by id and context.
func (v View) UsesOfGUID(g GUID) []*Version {
	return slices.Collect(v.readable(v.index.withGUID(g), IncludeDeleted))
}
