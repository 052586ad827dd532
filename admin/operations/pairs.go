package operations

import "strings"

// ParsePairs splits each "key=value" at its first '='. The error is a UsageError, in which what names the kind of pair.
func ParsePairs(what string, list []string) ([][2]string, error) {
	pairs := make([][2]string, 0, len(list))
	for _, s := range list {
		k, v, ok := strings.Cut(s, "=")
		if !ok || k == "" {
			return nil, Usagef("%s %q is not key=value", what, s)
		}
		pairs = append(pairs, [2]string{k, v})
	}
	return pairs, nil
}
