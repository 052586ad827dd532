// Package diff describes why a reader's schema cannot read data written with a writer's schema. The comparisons of the three formats
// return its List, and package formats turns that into the messages of the REST API. It compares nothing itself.
package diff

import (
	"fmt"
	"slices"
)

const maxReported = 20

// Incompatibility is one violation of a rule.
type Incompatibility struct {
	Rule        string // such as TYPE_MISMATCH
	Path        string // the element that violates it
	Description string
}

// List holds the first few distinct incompatibilities. It is empty for compatible schemas.
type List []Incompatibility

// New returns a list of one incompatibility.
func New(rule, path, format string, args ...any) List {
	return List{{rule, path, fmt.Sprintf(format, args...)}}
}

// Addf adds an incompatibility.
func (l *List) Addf(rule, path, format string, args ...any) {
	if len(*l) < maxReported {
		l.Merge(New(rule, path, format, args...))
	}
}

// Merge adds the entries of another list.
func (l *List) Merge(other List) {
	for _, entry := range other {
		if len(*l) < maxReported && !slices.Contains(*l, entry) {
			*l = append(*l, entry)
		}
	}
}
