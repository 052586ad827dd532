package cli

import (
	"slices"
	"strings"
)

// Complete returns the names of list that start with prefix, for shell completion.
func Complete(list []string, prefix string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return !strings.HasPrefix(s, prefix) })
}
