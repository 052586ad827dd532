// Package spelling finds the name that a mistyped one probably stands for, by edit distance. Packages config and cli use it for the
// "did you mean" of their errors. It only suggests: no caller may act on the result in place of the typed name. Start at Nearest.
package spelling

import "iter"

// maxLength limits a mistyped name, because the work is the product of the lengths.
const maxLength = 80

// Nearest returns the first of the names that are closest to a mistyped one, or "" if none is close. Close means at most two edits, and
// fewer than half of the name.
func Nearest(typed string, names iter.Seq[string]) string {
	if len(typed) > maxLength {
		return ""
	}
	best := ""
	limit := min(2, (len(typed)-1)/2)
	for name := range names {
		if max(len(name)-len(typed), len(typed)-len(name)) > limit {
			continue
		}
		if d := editDistance(name, typed); d <= limit {
			best = name
			limit = d - 1
		}
	}
	return best
}

// editDistance counts the inserted, deleted and changed bytes between two names.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
