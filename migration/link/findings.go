package link

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// findings collects the results of several checks, so that the operator sees all of them at once.
type findings struct {
	objections []string // reasons to reject the command, each with its remedy
	notes      []string
}

// object adds the lines of an error, which may be nil.
func (f *findings) object(err error) {
	for _, line := range lines(err) {
		if !slices.Contains(f.objections, line) {
			f.objections = append(f.objections, line)
		}
	}
}

func (f *findings) note(format string, args ...any) {
	f.notes = append(f.notes, fmt.Sprintf(format, args...))
}

func (f *findings) add(other *findings) {
	f.objections = append(f.objections, other.objections...)
	f.notes = append(f.notes, other.notes...)
}

// err returns the objections as one line, or nil. Several are numbered.
func (f *findings) err() error { return f.errWithHint("") }

func (f *findings) errWithHint(hint string) error {
	switch len(f.objections) {
	case 0:
		return nil
	case 1:
		return errors.New(f.objections[0] + hint)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%d objections%s", len(f.objections), hint)
	for i, objection := range f.objections {
		fmt.Fprintf(&text, "; (%d) %s", i+1, objection)
	}
	return errors.New(text.String())
}

// verdict rejects a command that has objections. With force, it returns them as warnings after the notes instead.
func (f *findings) verdict(force bool) (notes []string, err error) {
	if len(f.objections) > 0 && !force {
		return nil, f.errWithHint("; --force proceeds anyway")
	}
	notes = slices.Clone(f.notes)
	for _, objection := range f.objections {
		notes = append(notes, "warning: "+objection)
	}
	return notes, nil
}

// listOf joins the first maxLines distinct names, in order.
func listOf(names []string) string {
	return strings.Join(firstLines(slices.Compact(slices.Sorted(slices.Values(names)))), ", ")
}
