package ui

import (
	"strings"
	"testing"
)

func TestDiffLines(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"abc", "abc", "abc"}, {"", "ab", "+a+b"}, {"ab", "", "-a-b"}, {"aa", "aaa", "aa+a"}, {"abcdef", "axcdyef", "a-b+xcd+yef"}, {"abc", "bca", "-abc+a"},
		{"<" + strings.Repeat("a", 2000) + ">", "<" + strings.Repeat("b", 2000) + ">", "<" + strings.Repeat("-a", 2000) + strings.Repeat("+b", 2000) + ">"},
	} {
		var got strings.Builder
		for _, l := range diffLines(strings.Split(c.before, ""), strings.Split(c.after, "")) {
			if l.Added {
				got.WriteByte('+')
			} else if l.Removed {
				got.WriteByte('-')
			}
			got.WriteString(l.Text)
		}
		if got.String() != c.want {
			t.Errorf("%.20q to %.20q: got %.40q, want %.40q", c.before, c.after, got.String(), c.want)
		}
	}
}
