package state

// A request names one subject, but stored data leads to others: through aliases, references and contexts. The functions here follow those
// links with the caller's permissions.

import (
	"cmp"
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/schema/formats"
)

// The ACL operations on subjects.
const (
	Describe     = kmsg.ACLOperationDescribe
	Write        = kmsg.ACLOperationWrite
	Delete       = kmsg.ACLOperationDelete
	AlterConfigs = kmsg.ACLOperationAlterConfigs
)

// Access is a caller's permissions. A subject without a name stands for its context.
type Access interface {
	Principal() string
	Allows(kmsg.ACLOperation, Subject) bool
	// Require is Allows for a denial that fails the request and is audited.
	Require(kmsg.ACLOperation, Subject) error
}

// authorize returns the subject that a request for s acts on, which is another one if s is an alias. A denial names only s.
func (v View) authorize(operation kmsg.ACLOperation, s Subject) (Subject, error) {
	target := v.Dealias(s)
	if v.Access.Allows(operation, target) {
		return target, nil
	}
	if err := v.Access.Require(operation, s); err != nil {
		return "", err
	}
	_ = v.Access.Require(operation, target) // for the audit log
	return "", Forbidden.With("%s needs %s permission on the target of the alias '%s'.", v.Access.Principal(), operation, s)
}

// authorizeAlias checks the target of a new alias, which redirects the registrations of other principals too.
func (v View) authorizeAlias(s Subject, alias string) error {
	if old, _ := v.settings.configs.Get(s); alias == "" || alias == old.Alias {
		return nil
	}
	return v.Access.Require(AlterConfigs, s.Context().Qualify(alias))
}

// authorizeReferences checks that the caller may read all direct and indirect references. Parsing reports the missing ones.
func (v View) authorizeReferences(c *Content, in Context) error {
	for subject := range v.index.allReferences(c, in) {
		if err := v.Access.Require(Describe, subject); err != nil {
			return err
		}
	}
	return nil
}

// allReferences iterates once over each direct and indirect reference. The source of a missing one is empty.
func (x *index) allReferences(c *Content, in Context) iter.Seq2[Subject, formats.Source] {
	return func(yield func(Subject, formats.Source) bool) {
		seen := map[formats.Reference]bool{}
		for queue := c.source(in).References; len(queue) > 0; queue = queue[1:] {
			r := formats.Reference{Subject: queue[0].Subject, Version: queue[0].Version}
			if seen[r] {
				continue
			}
			seen[r] = true
			target, _ := x.resolve(r)
			if !yield(Subject(r.Subject), target) {
				return
			}
			queue = append(queue, target.References...)
		}
	}
}

// seesContext reports whether the caller may know a context's name and settings.
func (v View) seesContext(c Context) bool {
	scope := c.Qualify("")
	return v.Access.Allows(Describe, scope) || first(v.readable(v.index.inScope(scope), IncludeDeleted)) != nil
}

// authorizeSettings checks that the caller may read the config and mode of a subject or context.
func (v View) authorizeSettings(s Subject) error {
	switch {
	case s == "" || s == globalContext.Qualify(""):
		return v.Access.Require(Describe, "")
	case s.Name() == "" && v.seesContext(s.Context()):
		return nil
	}
	return v.Access.Require(Describe, s)
}

// namesakes iterates over the readable subjects of other contexts that have the name of a plain subject.
func (v View) namesakes(s Subject) iter.Seq[Subject] {
	return func(yield func(Subject) bool) {
		if s.Context() != DefaultContext {
			return
		}
		for c := range v.contexts.Scan {
			if other := c.Qualify(s.Name()); other != s && v.index.latest(other, IncludeDeleted) != nil && v.Access.Allows(Describe, other) && !yield(other) {
				return
			}
		}
	}
}

// search calls find for a subject or, if that has no versions at all, for its namesakes. A subject with versions never answers from
// another context, because the same id means another schema there.
func (v View) search(s Subject, find func(Subject) (*Version, error)) (*Version, error) {
	s, err := v.authorize(Describe, s)
	if err != nil {
		return nil, err
	}
	if v.index.latest(s, IncludeDeleted) != nil {
		return find(s)
	}
	for other := range v.namesakes(s) {
		version, failure := find(other)
		if failure == nil || hasCode(failure, Timeout) {
			return version, failure
		}
		err = cmp.Or(err, failure)
	}
	return nil, cmp.Or(err, subjectNotFound(s))
}
