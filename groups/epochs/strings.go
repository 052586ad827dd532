package epochs

import (
	"slices"
	"strings"
)

// LongestString is the maximum length of a string in a record, in bytes.
const LongestString = 1<<15 - 1

// IsBlank reports whether s is non-nil and contains only white space.
func IsBlank(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }

// SortedNames returns a sorted deep copy of names without duplicates.
func SortedNames(names []string) []string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = strings.Clone(name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
