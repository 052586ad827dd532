// Package docfigure keeps the numbers in the manual equal to those that tests compute, whatever the wording around them. A page marks a
// number with the comment that follows it:
//
//	Backups add 13<!-- figure: backups -->% of the budget.
//
// The package's flag -update writes the computed numbers into the pages.
package docfigure

import (
	"flag"
	"os"
	"regexp"
	"strconv"
	"testing"
)

var update = flag.Bool("update", false, "write the computed figures into the manual")

// Expect fails the test unless the page has the named figure, with this value in each place. With -update it sets the value. Tests
// that share a page must not call it concurrently.
func Expect(t testing.TB, page, name string, value int) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	marker := "<!-- figure: " + name + " -->"
	marked := regexp.MustCompile(`\d+` + regexp.QuoteMeta(marker))
	current := marked.ReplaceAllLiteralString(string(text), strconv.Itoa(value)+marker)
	switch {
	case !marked.Match(text):
		t.Errorf("%s has no number followed by %s", page, marker)
	case current == string(text):
	case *update:
		if err := os.WriteFile(page, []byte(current), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s is stale: the figure %q is now %d. Run this test with -update", page, name, value)
	}
}
