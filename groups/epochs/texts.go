package epochs

import (
	"slices"
	"strings"
)

// LongestString is what fits into a string of a record.
const LongestString = 1<<15 - 1

// IsBlank tells whether a text is there, and nothing is in it but white space.
func IsBlank(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }

// SortedNames copies names, each once.
func SortedNames(names []string) []string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = strings.Clone(name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
